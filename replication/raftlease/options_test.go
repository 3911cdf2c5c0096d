package raftlease

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/layout"
)

func TestParseURL(t *testing.T) {
	got, err := ParseURL("raft://a:1, [::1]:2,10.0.0.3:10913/")
	if want := []string{"a:1", "[::1]:2", "10.0.0.3:10913"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, want %q: %v", got, want, err)
	}
	for url, want := range map[string]string{
		"etcd://a:1": "does not begin with raft://", "raft://": `"" is not HOST:PORT`, "raft://a:1,b": `"b" is not`,
		"raft://:1": `":1" is not`, "raft://a:0": `"a:0" is not`, "raft://a:65536": "is not", "raft://a:1,a:1": "twice",
		"raft://a\x1b:1": `"a\x1b:1" is not`,
	} {
		_, err := ParseURL(url)
		wantError(t, err, want)
	}
}

func TestOpenNamesWhatIsWrong(t *testing.T) {
	withGroup(t, 1, func(t *testing.T, r *rig) {
		h, store, later := r.hosts[0], t.TempDir(), t.TempDir()
		open := func(change func(*Options)) error {
			o := (&host{r: r, ip: h.ip, dir: h.dir}).options()
			change(&o)
			l, err := Open(o)
			if err == nil {
				must(t, l.Close())
			}
			return err
		}
		if err := open(func(*Options) {}); !errors.Is(err, layout.ErrLocked) {
			t.Errorf("a second voter in the directory: %v", err)
		}
		wantError(t, open(func(o *Options) { o.Dir = t.TempDir() }), "in use")
		id := h.id()
		h.stop()
		must(t, os.Mkdir(filepath.Join(store, "commitlog"), 0o755))
		(&host{r: r, dir: later}).overwrite(files{"voter.0": []byte(`{"version":2}`)})
		for want, change := range map[string]func(*Options){
			"Options.Voters":        func(o *Options) { o.Voters = nil },
			"Options.OtherSecrets":  func(o *Options) { o.OtherSecrets = [][]byte{nil} },
			"Options.TTL":           func(o *Options) { o.TTL = time.Millisecond },
			"Options.Dir is empty":  func(o *Options) { o.Dir = "" },
			"is a store":            func(o *Options) { o.Dir = store },
			`the cluster "default"`: func(o *Options) { o.Cluster = "other" },
			"voter.0: version 2":    func(o *Options) { o.Dir = later },
		} {
			wantError(t, open(change), want)
		}
		if r.start(h); h.id() != id {
			t.Error("a refused start has changed the voter")
		}
	})
}
