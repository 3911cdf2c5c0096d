package main

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// archivedStore returns a closed store and its archive, with 400 messages in each of two queues of orders.
func archivedStore(t *testing.T, r warmlog.Retention) (dir, bucket string) {
	dir, bucket = t.TempDir(), t.TempDir()
	s := storetest.Create(t, dir, warmlog.Options{Retention: r, Archive: warmlog.Archive{Bucket: archive.Dir(bucket)}})
	for i := range 80 {
		storetest.Append(t, s, "orders", int32(i%2), int64(i/2*10), 10)
	}
	waitfor.Call(t, "the upload", s.FlushArchive)
	_, err := s.Retain(t.Context())
	storetest.Must(t, err)
	storetest.Must(t, s.Close())
	return dir, bucket
}

func TestArchiveFlag(t *testing.T) {
	for text, want := range map[string]warmlog.Archive{
		"":                           {},
		"abandon":                    {Abandon: true},
		"./abandon":                  {Bucket: archive.Dir("./abandon")},
		"/a%b?delete-unarchived":     {Bucket: archive.Dir("/a%b"), DeleteUnarchived: true},
		"/a?delete-unarchived=false": {Bucket: archive.Dir("/a")},
		"/a?max-age=90d&max-delay=1m&grace=1h": {
			Bucket: archive.Dir("/a"), MaxAge: 90 * 24 * time.Hour, MaxDelay: time.Minute, Grace: time.Hour,
		},
	} {
		if got, err := parseArchiveFlag(text); err != nil || got != want {
			t.Errorf("%q: %+v, %v", text, got, err)
		}
	}
}

func TestWrongLocationIsRefusedAndNotRepeated(t *testing.T) {
	for _, text := range strings.Fields(`
		s3://key:hush@logs/a s3://key:SE/hush@logs s3://key:hush?hush@logs s3://logs?secret-key=hush
		s3://logs?endpoint=http://key:hush@127.0.0.1 s3://logs?endpoint= s3:/logs/hush https://key:hush@127.0.0.1
		/a?max-age=hush /a?max-age=-1d /a?max-age=90 /a?grace=1d&grace=2d /a?region=hush /a?%hush ?grace=1d
		/a?delete-unarchived=hush`) {
		if _, err := parseArchiveFlag(text); err == nil || strings.Contains(err.Error(), "hush") {
			t.Fatalf("%q: %v", text, err)
		}
	}
	dir := filepath.Join(t.TempDir(), "new")
	words := strings.NewReplacer("URL", "s3://key:hush@logs/a", "DIR", dir)
	for _, line := range []string{
		"serve DIR --archive URL", "serve URL", "cat URL", "inspect URL", "verify URL", "restore URL DIR",
		"restore DIR URL", "backup DIR URL", "repair URL", "append --dir URL --topic t", "cat DIR URL",
	} {
		out, errOut, code := tool(t, strings.Fields(words.Replace(line))...)
		if code != exitMisuse || strings.Contains(out+errOut, "hush") {
			t.Errorf("%s: exit %d, %s%s", line, code, out, errOut)
		}
	}
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("misuse has created a store: %v", err)
	}
}

func TestArchiveIsReadLikeItsStore(t *testing.T) {
	t.Parallel()
	dir, bucket := archivedStore(t, warmlog.Retention{})
	before := storetest.Tree(t, bucket)
	for _, flags := range []string{"--body", "--topic orders --queue 1 --offset 190 --max 99", "--log --offset 70001"} {
		var want strings.Builder
		for line := range strings.Lines(good(t, append([]string{"cat", dir}, strings.Fields(flags)...)...)) {
			if !strings.Contains(line, warmlog.JournalTopic) {
				want.WriteString(line)
			}
		}
		got := good(t, append([]string{"cat", bucket + "?max-age=1d"}, strings.Fields(flags)...)...)
		if got == "" || got != want.String() {
			t.Errorf("cat %s prints %d bytes, and %d for the store", flags, len(got), want.Len())
		}
	}
	info, ofStore := lines[archiveInfoJSON](t, good(t, "inspect", bucket, "--json"))[0], inspected(t, dir).Archive
	queues := []archivedQueueJSON{{"orders", 0, 0, 400}, {"orders", 1, 0, 400}}
	if !slices.Equal(info.Queues, queues) || ofStore == nil || ofStore.Bytes != info.Bytes {
		t.Errorf("%+v; the store has %+v", info, ofStore)
	}
	for _, c := range []struct {
		line, want string
		code       int
	}{
		{"inspect BUCKET --head " + info.Head, "orders  1      0    400", exitGood},
		{"inspect STORE", "archive      has the log up to", exitGood},
		{"verify BUCKET", ": 0 corrupt", exitGood},
		{"cat BUCKET --topic other", "no such queue", exitGood},
		{"cat BUCKET --head other", info.Head, exitFailed},
		{"restore BUCKET STORE", "not empty", exitFailed},
		{"cat BUCKET --follow", "requires a store", exitMisuse},
		{"verify BUCKET --rate 1m", "requires a store", exitMisuse},
		{"verify STORE --head other", "requires an archive", exitMisuse},
	} {
		args := strings.Fields(strings.NewReplacer("BUCKET", bucket, "STORE", dir).Replace(c.line))
		if out, errOut, code := tool(t, args...); code != c.code || !strings.Contains(out+errOut, c.want) {
			t.Errorf("%s: exit %d, no %q in %s%s", c.line, code, c.want, out, errOut)
		}
	}
	if !maps.Equal(before, storetest.Tree(t, bucket)) {
		t.Error("the archive has changed")
	}
}

func TestCorruptAndMissingObjectsAreReported(t *testing.T) {
	t.Parallel()
	_, bucket := archivedStore(t, warmlog.Retention{})
	intact := good(t, "cat", bucket)
	objects, err := filepath.Glob(filepath.Join(bucket, "data", "*"))
	storetest.Must(t, err)
	storetest.Flip(t, objects[0], 100, 1)
	storetest.Must(t, os.Remove(objects[1]))
	namesBoth := func(s string) bool { return strings.Contains(s, objects[0]) && strings.Contains(s, objects[1]) }
	out, _, code := tool(t, "verify", bucket, "--json")
	if code != exitFailed || !namesBoth(out) || !strings.Contains(out, `"damage":2`) {
		t.Errorf("verify: exit %d, %s", code, out)
	}
	for _, flag := range []string{"--log", "--topic=orders"} {
		out, errOut, code := tool(t, "cat", bucket, flag)
		if code != exitFailed || !namesBoth(errOut) || out == "" {
			t.Errorf("cat %s: exit %d, %s", flag, code, errOut)
		}
		for line := range strings.Lines(out) {
			if !strings.Contains(intact, line) {
				t.Fatalf("cat %s prints %s", flag, line)
			}
		}
	}
}

func TestToolsWithoutTheBucketLoseNothing(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	dir, bucket := archivedStore(t, warmlog.Retention{MaxBytes: 1 << 16})
	if inspected(t, dir).MinOffset == 0 {
		t.Fatal("the store has all messages")
	}
	writeTable(t, dir, "consumerOffset.json", `{"offsetTable":{"orders@billing":{0:5}}}`)
	storetest.Must(t, os.RemoveAll(filepath.Join(dir, "consumequeue", "orders", "0")))
	backup := filepath.Join(t.TempDir(), "backup")
	const local, trim = "only the local log", "trim --topic orders --queue 1 "
	for _, c := range []struct {
		line, want string
		code       int
	}{
		{"repair", "", exitGood},
		{"verify", "", exitGood},
		{"lags", local, exitGood},
		{"cat", local, exitGood},
		{"get --topic orders --offset 0", local, exitGood},
		{"find --topic orders --time 1", local, exitGood},
		{"append --topic other", "", exitGood},
		{trim + "--below 20 --dry-run", "--broker", exitFailed},
		{trim + "--before 2020-01-01", "--broker", exitFailed},
		{trim + "--below 20", "", exitGood},
		{"backup " + backup, local, exitGood},
		{"diff " + backup, "", exitGood},
	} {
		waitfor.Return(t, c.line, func() {
			_, errOut, code := toolWith(t, "x\n", slices.Insert(strings.Fields(c.line), 1, dir)...)
			if code != c.code || !strings.Contains(errOut, c.want) {
				t.Errorf("%s: exit %d, %s", c.line, code, errOut)
			}
		})
	}
	for _, dir := range []string{dir, backup} {
		s := storetest.Create(t, dir, warmlog.Options{Archive: warmlog.Archive{Bucket: archive.Dir(bucket)}})
		for id, want := range []int{400, 380} {
			if offsets, errs := storetest.Messages(t, s, "orders", int32(id)); len(offsets) != want || errs != nil {
				t.Errorf("queue %d of %s has %s, %v", id, dir, storetest.Short(offsets), errs)
			}
		}
		storetest.Must(t, s.Close())
	}
}

func TestDemoOfTheArchive(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	d := lines[demoArchiveJSON](t, good(t, "demo", "archive", "--limit", "256k", "--json"))[0]
	if d.LogBytes < 10*d.Limit || d.LocalBytes > 2*d.Limit || d.Replayed != d.Messages ||
		d.FromArchive < d.Messages*8/10 || d.ArchiveBytes > d.LogBytes/2 {
		t.Errorf("%+v", d)
	}
}
