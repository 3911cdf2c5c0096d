package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestLimitOfTheBacklogCacheReachesTheStore(t *testing.T) {
	for line, want := range map[string]int64{
		"": 0, "--backlog-cache-bytes 0": 0, "--backlog-cache-bytes 1.5G": 3 << 29, "--backlog-cache-bytes Off": -1,
	} {
		var f serveFlags
		cmd := new(cobra.Command)
		f.register(cmd)
		storetest.Must(t, cmd.ParseFlags(strings.Fields(line)))
		storetest.Must(t, f.check())
		if o, err := f.options(); o.Store.BacklogCacheBytes != want || err != nil {
			t.Errorf("%q: %d, %v; want %d", line, o.Store.BacklogCacheBytes, err, want)
		}
	}
}

func TestMistypedLimitOfTheBacklogCacheIsRefused(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	for _, value := range []string{"of", "false", "-1", "10%", "0.0001k", "99999999999G"} {
		for name, args := range map[string][]string{
			"--backlog-cache-bytes":            {"--backlog-cache-bytes", value},
			"broker.conf: backlog-cache-bytes": {"-c", writeConfig(t, onFreePorts+"backlog-cache-bytes="+value)},
		} {
			_, errOut, code := tool(t, append([]string{"serve", "--dir", dir}, args...)...)
			if code != exitMisuse || !strings.Contains(errOut, name) || !strings.Contains(errOut, "or off") {
				t.Errorf("%v: exit %d, %s", args, code, errOut)
			}
		}
	}
}

// A broker fills its cache, serves a group from it after a restart, and deletes it when it is turned off.
func TestBacklogCacheOfABroker(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	dir := filepath.Join(disktest.New(t, 256), "store") // the cache needs plenty of space, whatever the machine has
	path := writeConfig(t, onFreePorts+"threshold=1m\nsegment-size=16m\nstorePathRootDir="+dir)
	p, at := serveFile(t, path, "--backlog-cache-bytes=1g")
	wantSettings(t, at, "backlog-cache-bytes=1073741824")
	isPositive := func(page, name string) bool {
		return regexp.MustCompile(name + `[1-9]`).MatchString(fetch(t, at, page))
	}
	conn, order := dial(t, at.Address), brokertest.Send("orders", 0, strings.Repeat("o", 64<<10))
	brokertest.Succeed(t, conn, order)
	brokertest.Succeed(t, conn, brokertest.Pull("late", "orders", 0, 0))
	brokertest.Succeed(t, conn, brokertest.Commit("late", "orders", 0, 0))
	for range 40 { // the cache copies what is 32 MiB from the end of the log
		brokertest.Succeed(t, conn, order)
		brokertest.Succeed(t, conn, brokertest.Send("clicks", 0, strings.Repeat("c", 1<<20)))
	}
	waitfor.True(t, "the size and the written bytes", func() bool {
		return isPositive("/metrics", "\nwarmlog_backlog_cache_size_bytes ") &&
			isPositive("/metrics", "\nwarmlog_backlog_cache_written_bytes_total ")
	})
	p.stop()

	// These commands neither report the cache as foreign, nor outdate it.
	backup := filepath.Join(tempdir.OnDisk(t), "backup")
	for _, args := range [][]string{{"inspect", dir}, {"verify", dir}, {"residency", dir}, {"backup", dir, backup}} {
		if out, errOut, code := tool(t, args...); code != exitGood || strings.Contains(out+errOut, "backlog-cache") {
			t.Errorf("%s: exit %d, %s%s", args[0], code, out, errOut)
		}
	}
	wantNoBacklogCache(t, backup)

	storetest.EvictStore(t, dir)
	p, at = serveFile(t, path)
	ask(t, at, brokertest.Pull("late", "orders", 0, 1))
	if !isPositive("/metrics", "\nwarmlog_backlog_cache_hit_bytes_total ") ||
		!isPositive("/status.json", `"BacklogCache":\{"Bytes":[1-9]\d*,"HitBytes":`) {
		t.Errorf("the pull is no hit: %s", fetch(t, at, "/status.json"))
	}
	p.stop()

	serveFile(t, path, "--backlog-cache-bytes=off")
	wantNoBacklogCache(t, dir)
}

func wantNoBacklogCache(t *testing.T, dir string) {
	t.Helper()
	if _, err := os.Stat(layout.Store(dir).BacklogCache()); !os.IsNotExist(err) {
		t.Errorf("%s has a backlog cache: %v", dir, err)
	}
}
