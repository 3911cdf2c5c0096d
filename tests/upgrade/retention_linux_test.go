package upgrade_test

import (
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

const retentionOff = "retention is off"

// serveOnce starts today's broker. It returns the limits that it logs, and whether log and page say that retention is
// off.
func serveOnce(t *testing.T, n *node, flags ...string) (limits string, noticed bool) {
	t.Helper()
	n.stop()
	before := len(n.log.String())
	n.start(today, append(flags, "--http", n.http())...)
	log := n.log.String()[before:]
	_, limits, _ = strings.Cut(log, `msg="messages are `)
	limits, _, _ = strings.Cut(limits, `"`)

	browser := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: waitfor.Limit}
	answer, err := browser.Get("http://" + n.http() + "/status.json")
	storetest.Must(t, err)
	defer answer.Body.Close()
	page, err := io.ReadAll(answer.Body)
	storetest.Must(t, err)
	if noticed = strings.Contains(log, retentionOff); noticed != strings.Contains(string(page), retentionOff) {
		t.Errorf("log and page differ:\n%s\n%s", log, page)
	}
	return limits, noticed
}

func segments(t *testing.T, s layout.Store) int {
	files, err := os.ReadDir(s.CommitLog())
	storetest.Must(t, err)
	return len(files)
}

// expired returns a store of this release whose messages are 100 hours old.
func expired(t *testing.T) layout.Store {
	dir := t.TempDir()
	past := func() time.Time { return time.Now().Add(-100 * time.Hour) }
	s := storetest.Create(t, dir, warmlog.Options{Clock: past})
	storetest.Append(t, s, "orders", 0, 0, 1000)
	storetest.Must(t, s.Close())
	return layout.Store(dir)
}

func TestServeDeletesNothingInAdoptedStores(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]func(*testing.T) layout.Store{
		"4e9b361":  ofRelease("4e9b361-aged", nil),
		"RocketMQ": ofRocketMQ("5.3.3-clean"),
	}, func(t *testing.T, create func(*testing.T) layout.Store) {
		s := create(t)
		n, had := newNode(t, string(s)), segments(t, s)
		for _, row := range []struct {
			flag, limits string
			noticed      bool
		}{
			{"--json=false", "never deleted, refused above 90 % disk use", true},
			{"--keep-unread", "never deleted, kept up to their age limit if unread, refused above 90 % disk use", true},
			{"--retention-bytes=1000000000", "deleted beyond 1000000000 bytes (--retention-bytes), refused", false},
			{"--disk-limits=0,100,0", "deleted at any age above 100 % disk use (--disk-limits)", false},
			{"--disk-limits=0", "never deleted", true},
		} {
			limits, noticed := serveOnce(t, n, row.flag)
			if !strings.HasPrefix(limits, row.limits) || noticed != row.noticed {
				t.Errorf("with %s messages are %s; notice: %v", row.flag, limits, noticed)
			}
		}
		n.stop()
		if has := segments(t, s); has < had {
			t.Fatalf("%d of %d segments are left", has, had)
		}

		// A message makes the clock credible, however old the store is by now.
		if _, noticed := serveOnce(t, n, anyDiskUse, "--retention=1ms"); noticed {
			t.Error("retention is given, and reported as off")
		}
		n.client().retry(send("New", 0, "new", nil))
		waitfor.True(t, "segments are deleted", func() bool { return segments(t, s) < had })
		if limits, _ := serveOnce(t, n, anyDiskUse); limits != "never deleted" {
			t.Errorf("at the next start without --retention, messages are %s", limits)
		}
	})
}

func TestServeAppliesDefaultsToOtherStores(t *testing.T) {
	t.Parallel()
	for _, s := range []layout.Store{unpack(t, "34fa308-clean").Store, layout.Store(t.TempDir())} {
		const want = "deleted after 72h0m0s (--retention), deleted at any age above 85 % disk use"
		if limits, noticed := serveOnce(t, newNode(t, string(s))); !strings.HasPrefix(limits, want) || noticed {
			t.Errorf("messages are %s; notice: %v", limits, noticed)
		}
	}
	s := expired(t)
	had := segments(t, s)
	serveOnce(t, newNode(t, string(s)), anyDiskUse)
	waitfor.True(t, "segments are deleted", func() bool { return segments(t, s) < had })
}
