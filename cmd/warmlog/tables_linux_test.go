package main

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

const sessionsTopic = "rmq_sys_KV_sessions"

// hostileEntries would forge lines or control a terminal, or lose bytes in JSON, if the tool printed them as they are.
var hostileEntries = map[string]string{
	"plain": "online", "empty": "", "two\nlines\t": "\x1b[2J\r\n", "\u009b\u202e": "\u009b\u202e", "zero\x00": "\x00",
	"\xff\xfe": "a\xffb", "\xff\xfd": "\ufffd", "<b>&": "</script>", `"quoted"`: `\x00`, " space ": "lost",
	strings.Repeat("\xfe", kv.MaxKey): "longest",
}

// setAll sets keys of a table in one batch, and returns their places.
func setAll(t *testing.T, s *warmlog.Store, name string, values map[string]string) map[string]warmlog.Appended {
	t.Helper()
	table, err := kv.Open(s, name)
	storetest.Must(t, err)
	keys := slices.Sorted(maps.Keys(values))
	var batch []*message.Message
	for _, key := range keys {
		batch = append(batch, table.SetMessage(key, []byte(values[key]), kv.Any))
	}
	placed, err := s.Put(t.Context(), warmlog.PutOptions{}, batch...)
	storetest.Must(t, err)
	places := map[string]warmlog.Appended{}
	for i, key := range keys {
		places[key] = placed[i]
	}
	return places
}

// decoded returns the bytes of a pair of fields in JSON.
func decoded(text *string, binary []byte) string {
	if text != nil {
		return *text
	}
	return string(binary)
}

// tablesAt runs the command tables at a directory or a node.
type tablesAt struct {
	t     *testing.T
	place []string
}

func (at tablesAt) args(args ...string) []string {
	return slices.Concat([]string{"tables"}, at.place, args)
}

// entries returns the keys that a command prints, in their order, and its lines by key.
func (at tablesAt) entries(code int, args ...string) (keys []string, all map[string]entryJSON, errOut string) {
	at.t.Helper()
	out, errOut, got := tool(at.t, at.args(append(args, "--json")...)...)
	if got != code {
		at.t.Fatalf("%q: exit %d, want %d: %s", args, got, code, errOut)
	}
	all = map[string]entryJSON{}
	for _, e := range lines[entryJSON](at.t, out) {
		key := decoded(e.Key, e.KeyBase64)
		keys, all[key] = append(keys, key), e
	}
	return keys, all, errOut
}

// eachWayToRead fills a replicated store, and runs a test at both nodes and at the directory of the running master.
func eachWayToRead(t *testing.T, fill func(*warmlog.Store), test func(*testing.T, tablesAt)) {
	master, slave := embedPair(t)
	fill(master.Store())
	dir := master.Store().Dir()
	want, err := kv.Tables(t.Context(), master.Store())
	storetest.Must(t, err)
	for name, place := range map[string][]string{
		"directory": {dir}, "master": {"--node", master.address, patient}, "slave": {"--node", slave.address, patient},
	} {
		t.Run(name, func(t *testing.T) {
			at := tablesAt{t, place}
			waitfor.State(t, "the last change", func() ([]kv.Info, bool) {
				out, _, _ := tool(t, at.args("--json")...)
				got := lines[kv.Info](t, out)
				return got, slices.Equal(got, want)
			})
			test(t, at)
		})
	}
}

func TestTablesPrintsAnyBytesAsTextAndWithoutLoss(t *testing.T) {
	t.Parallel()
	const name = "a\x1b[2J\nb"
	var places map[string]warmlog.Appended
	fill := func(s *warmlog.Store) { places = setAll(t, s, name, hostileEntries) }
	eachWayToRead(t, fill, func(t *testing.T, at tablesAt) {
		for wantLines, args := range map[int][]string{
			1: {"--json"}, 2: nil, len(hostileEntries): {name, "--json"}, len(hostileEntries) + 1: {name},
		} {
			out, _, code := tool(t, at.args(args...)...)
			isText := utf8.ValidString(out) && !strings.ContainsFunc(strings.ReplaceAll(out, "\n", ""), isControl)
			if code != exitGood || !isText || strings.Count(out, "\n") != wantLines {
				t.Errorf("%q: exit %d, %q", args, code, out)
			}
		}
		sorted, after := slices.Sorted(maps.Keys(hostileEntries)), ""
		for i, key := range sorted {
			for _, args := range [][]string{{"--key", printable(key)}, {"--after", printable(after), "--limit=1"}} {
				keys, all, errOut := at.entries(exitGood, append(args, name)...)
				e := all[key]
				hasValue := e.Value != nil || e.ValueBase64 != nil
				value := decoded(e.Value, e.ValueBase64)
				isSame := value == hostileEntries[key] && e.Version == kv.VersionOf(places[key])
				hasMore := args[0] == "--after" && i < len(sorted)-1
				if len(keys) != 1 || !hasValue || !isSame || hasMore != strings.Contains(errOut, "more keys follow") {
					t.Errorf("%.50q: keys %.50q, %+v, %s", args, keys, e, errOut)
				}
			}
			after = key
		}
		if keys, _, _ := at.entries(exitGood, name, `--prefix="\xff"`); !slices.Equal(keys, sorted[len(sorted)-2:]) {
			t.Errorf("the keys with a prefix are %q", keys)
		}
		longest := printable(strings.Repeat("\xfe", kv.MaxKey))
		if keys, _, _ := at.entries(exitGood, name, "--prefix", longest, "--after", longest); keys != nil {
			t.Errorf("the keys after the only one with a prefix are %.50q", keys)
		}
	})
}

func TestTablesPrintsEachKeyOfManyPagesOnce(t *testing.T) {
	t.Parallel()
	values := map[string]string{}
	for i := range 2500 {
		values[fmt.Sprintf("%04d", i)] = "v"
	}
	sorted := slices.Sorted(maps.Keys(values))
	fill := func(s *warmlog.Store) { setAll(t, s, "many", values) }
	eachWayToRead(t, fill, func(t *testing.T, at tablesAt) {
		for _, limit := range []int{1000, 1001, 2499, 2500, 9000} {
			keys, _, errOut := at.entries(exitGood, "many", fmt.Sprint("--limit=", limit))
			hasMore := strings.Contains(errOut, "more keys follow")
			if !slices.Equal(keys, sorted[:min(limit, len(sorted))]) || hasMore != (limit < len(sorted)) {
				t.Errorf("limit %d: %d keys, %s", limit, len(keys), errOut)
			}
		}
		out, _, _ := tool(t, at.args("many")...)
		if strings.Count(out, "version") != 1 || strings.Count(out, "\n") != len(sorted)+1 {
			t.Errorf("the text has %d lines: %.200s", strings.Count(out, "\n"), out)
		}
	})
}

func TestTablesNamesTheCauseOfAnEmptyResult(t *testing.T) {
	t.Parallel()
	fill := func(s *warmlog.Store) {
		setAll(t, s, "dropped", map[string]string{"ann": "online"})
		dropped, err := kv.Open(s, "dropped")
		storetest.Must(t, err)
		storetest.Must(t, dropped.Drop(t.Context()))
		setAll(t, s, "sessions", map[string]string{"ann": "online"})
	}
	eachWayToRead(t, fill, func(t *testing.T, at tablesAt) {
		for line, want := range map[string]string{
			"sesions":            `unknown table "sesions": it has never had a key, or was dropped`,
			"dropped --key ann":  `unknown table "dropped"`,
			"sessions --key bob": `read key "bob" of table "sessions": key not found`,
			"a/b":                "without a slash",
			"\xff":               "UTF-8",
		} {
			wantRefused(t, exitFailed, want, at.args(strings.Fields(line)...)...)
		}
		if keys, _, _ := at.entries(exitGood, "sessions", "--prefix=b"); keys != nil {
			t.Errorf("the keys are %q", keys)
		}
	})
}

func TestTablesSaysThatANodeWithoutAMasterIsOutOfDate(t *testing.T) {
	t.Parallel()
	master := embedStatic(t, "a", replication.Options{Acks: 1, AckTimeout: waitfor.Limit})
	slave := embedStatic(t, "b", replication.Options{Master: replication.At(master.address)})
	waitfor.Call(t, "the slave", master.Replication().WaitForSlaves)
	setAll(t, master.Store(), "sessions", map[string]string{"ann": "online"})
	end := master.Store().Stats().Visible
	waitfor.AtLeast(t, "the copy", end, func() int64 { return slave.Store().Stats().Visible })
	storetest.Must(t, errors.Join(master.Close(), slave.Close()))
	o := smallNode()
	o.ClientAddress, o.Replication = "b", replication.Options{Master: replication.At(master.address)}
	o.Replication.Listen = testport.Address(t)
	restarted, err := node.Open(t.Context(), slave.Store().Dir(), o)
	storetest.Must(t, err)
	defer func() { storetest.Must(t, restarted.Close()) }()
	for _, place := range [][]string{{"--node", o.Replication.Listen, patient}, {slave.Store().Dir()}} {
		for args, want := range map[string]string{"": "sessions", "sessions": "online", "sessions --key bob": ""} {
			out, errOut, _ := tool(t, tablesAt{t, place}.args(strings.Fields(args)...)...)
			if !strings.Contains(out, want) || strings.Count(errOut, "may be out of date") != 1 {
				t.Errorf("%v %s: %s%s", place, args, out, errOut)
			}
		}
	}
}

func TestTablesRefusesMisuse(t *testing.T) {
	for line, want := range map[string]string{
		"":                                "either a directory or --node",
		"--dir d --node 127.0.0.1:1":      "either a directory or --node",
		"d t --node 127.0.0.1:1":          "either a directory or --node",
		"d t more":                        "at most 2",
		"d --prefix p":                    "require the name of a table",
		"d t --key k --limit 1":           "--key excludes",
		"d t --key=":                      "must not be empty",
		"d t --limit 0":                   "must be positive",
		`d t --after "open`:               "quoted string",
		"d t --secret-file /no/such/file": "require --node",
	} {
		wantRefused(t, exitMisuse, want, strings.Fields("tables "+line)...)
	}
	wantRefused(t, exitMisuse, "at most 4096", "tables", "d", "t", "--prefix", strings.Repeat("k", kv.MaxKey+1))
}

func TestTablesShowsALostKeyAndGoesOn(t *testing.T) {
	t.Parallel()
	n := embedStaticMaster(t)
	s := n.Store()
	setAll(t, s, "sessions", map[string]string{"bob": "older"})
	places := setAll(t, s, "sessions", map[string]string{"ann": "first", "bob": "damaged", "eve": "last"})
	setAll(t, s, "others", map[string]string{"k": "v"})
	segment := s.Segments()[0].File
	record := storetest.ReadAt(t, segment, places["bob"].PhysicalOffset, int(places["bob"].Size))
	storetest.Flip(t, segment, places["bob"].PhysicalOffset+int64(bytes.Index(record, []byte("damaged"))), 0)
	check := func(place ...string) {
		at := tablesAt{t, place}
		keys, all, errOut := at.entries(exitFailed, "sessions")
		bob, reported := all["bob"], lines[corruptionJSON](t, errOut)
		isLost := bob.Lost && bob.Value == nil && bob.Version == kv.VersionOf(places["bob"])
		if len(keys) != 3 || !isLost || all["eve"].Lost || len(reported) != 1 || reported[0].File != segment {
			t.Errorf("%v: %+v, %s", place, all, errOut)
		}
		out, errOut, code := tool(t, at.args("sessions", "--key=bob")...)
		if code != exitFailed || !strings.Contains(out, " lost ") || !strings.HasPrefix(errOut, "corruption: ") {
			t.Errorf("%v: exit %d, %s%s", place, code, out, errOut)
		}
		at.entries(exitGood, "sessions", "--key=ann")
	}
	check("--node", n.address, patient)
	storetest.Must(t, n.Close())
	check(s.Dir())
}

func TestTablesReportsThatAKeyMayBeMissing(t *testing.T) {
	t.Parallel()
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	places := setAll(t, s, "sessions", map[string]string{"ann": "first", "bob": "damaged", "eve": "last"})
	segment := s.Segments()[0].File
	storetest.Must(t, s.Close())
	record := storetest.ReadAt(t, segment, places["bob"].PhysicalOffset, int(places["bob"].Size))
	storetest.Flip(t, segment, places["bob"].PhysicalOffset+int64(bytes.Index(record, []byte("bob"))), 0)
	keys, _, errOut := tablesAt{t, []string{s.Dir()}}.entries(exitFailed, "sessions")
	if !slices.Equal(keys, []string{"ann", "eve"}) || !strings.Contains(errOut, "a key that the table now lacks") {
		t.Errorf("%q, %s", keys, errOut)
	}
}

func TestTablesChangesNoFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := storetest.Create(t, dir, warmlog.Options{})
	storetest.Append(t, s, "orders", 0, 0, 1)
	if out := good(t, "tables", dir); out != "table  keys  bytes\n" {
		t.Errorf("a store without tables has %q", out)
	}
	at := setAll(t, s, "sessions", map[string]string{"ann": "online"})["ann"]
	storetest.Must(t, s.Close())
	storetest.Must(t, os.RemoveAll(filepath.Join(dir, "consumequeue")))
	before := storetest.Tree(t, dir)
	wantText(t, good(t, "tables", dir), fmt.Sprintf("table     keys  bytes\nsessions  1     %d\n", at.Size))
	wantText(t, good(t, "tables", "sessions", "--dir", dir),
		fmt.Sprintf("key  version  bytes  value\nann  %-7d  6      online\n", kv.VersionOf(at)))
	if !maps.Equal(before, storetest.Tree(t, dir)) {
		t.Error("the files have changed")
	}
}

func TestOtherCommandsLeaveATableAlone(t *testing.T) {
	t.Parallel()
	n := embedStaticMaster(t)
	dir := n.Store().Dir()
	n.fill("orders", 0, 1)
	setAll(t, n.Store(), "sessions", hostileEntries)
	want := n.run("tables sessions --json")
	for _, line := range []string{"topics --all", "lags"} {
		if out := n.run(line); strings.Contains(out, "rmq_sys") {
			t.Errorf("%s: %s", line, out)
		}
	}
	n.refuses("topics delete "+sessionsTopic, "holds a table")
	n.refuses("topics create "+sessionsTopic, "reserved")
	n.refuses("trim --all --all-queues --topic "+sessionsTopic, "holds a table")
	n.run("trim --all --all-queues --topic orders")
	n.fill("orders", 0, 1)
	if got := n.run("tables sessions --json"); got != want {
		t.Errorf("the table has become\n%s", got)
	}
	storetest.Must(t, n.Close())

	wantRefused(t, exitFailed, "holds a table", "trim", dir, "--all", "--all-queues", "--topic", sessionsTopic)
	if out, errOut, code := tool(t, "lags", dir); code != exitGood || strings.Contains(out+errOut, "rmq_sys") {
		t.Errorf("lags: exit %d, %s%s", code, out, errOut)
	}
	copied := t.TempDir()
	out, errOut, code := toolWith(t, good(t, "cat", dir, "--body"), "append", copied, "--json", "--segment-size=1m")
	if code != exitGood || strings.Count(out, "\n") != 1 || !strings.Contains(errOut, "all records of tables") {
		t.Errorf("the copy of the messages: exit %d, %s%s", code, out, errOut)
	}
}

func TestStoreWithCopiedValuesAndADroppedTableIsIntact(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	o := warmlog.Options{SegmentSize: 64 << 10, Retention: warmlog.Retention{MaxBytes: 256 << 10}}
	s := storetest.Create(t, dir, storetest.ManualRetention(o))
	setAll(t, s, "sessions", hostileEntries)
	setAll(t, s, "dropped", hostileEntries)
	dropped, err := kv.Open(s, "dropped")
	storetest.Must(t, err)
	storetest.Must(t, dropped.Drop(t.Context()))
	want, _, _ := tool(t, "tables", dir, "sessions")
	var next int64
	waitfor.State(t, "the deletion of the first segment", func() (int64, bool) {
		next = storetest.Append(t, s, "orders", 0, next, 200)
		_, err := s.Retain(t.Context())
		storetest.Must(t, err)
		return next, s.Stats().Min > 0
	})
	storetest.Must(t, s.Close())
	for _, line := range []string{"inspect", "verify", "cat", "cat --log", "repair --dry-run"} {
		good(t, append(strings.Fields(line), dir)...)
	}
	wantText(t, good(t, "tables", dir, "sessions"), want)
}

func TestRestoreCountsTheKeysOfTables(t *testing.T) {
	t.Parallel()
	bucket, restored := t.TempDir(), t.TempDir()
	s := storetest.Create(t, t.TempDir(), warmlog.Options{Archive: warmlog.Archive{Bucket: archive.Dir(bucket)}})
	setAll(t, s, "sessions", map[string]string{"ann": "online", "bob": "away"})
	waitfor.Call(t, "the upload", s.FlushArchive)
	storetest.Must(t, s.Close())
	good(t, "verify", bucket)
	if out := good(t, "restore", bucket, restored); !strings.Contains(out, "\nits tables have 2 keys\n") {
		t.Errorf("an archive with tables: %s", out)
	}
	wantText(t, good(t, "tables", restored, "sessions"), good(t, "tables", s.Dir(), "sessions"))

	_, bucket = archivedStore(t, warmlog.Retention{})
	if out := good(t, "restore", bucket, t.TempDir()); strings.Contains(out, "its tables") {
		t.Errorf("an archive without tables: %s", out)
	}
}

func embedStaticMaster(t *testing.T) *embedded {
	master := embedStatic(t, "a", replication.Options{})
	waitfor.Call(t, "the master", master.Ready)
	return master
}
