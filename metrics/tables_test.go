package metrics_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/metrics"
)

func setKey(t *testing.T, s *warmlog.Store, name, key, value string) warmlog.Appended {
	t.Helper()
	table, err := kv.Open(s, name)
	storetest.Must(t, err)
	placed, err := s.Put(t.Context(), warmlog.PutOptions{}, table.SetMessage(key, []byte(value), kv.Any))
	storetest.Must(t, err)
	storetest.Must(t, s.Dispatch(t.Context()))
	return placed[0]
}

// corruptValue changes a bit of a value in the first segment.
func corruptValue(t *testing.T, s *warmlog.Store, at warmlog.Appended, value string) {
	t.Helper()
	segment := s.Segments()[0].File
	record := storetest.ReadAt(t, segment, at.PhysicalOffset, int(at.Size))
	storetest.Flip(t, segment, at.PhysicalOffset+int64(bytes.Index(record, []byte(value))), 0)
}

type keyRow struct {
	Key, Value, Version string
	Bytes               int
	IsCut, IsLost       bool
}

type keysOfPage struct {
	Rows        []keyRow
	Next        string
	MayLackKeys bool
	Stale       string
}

func keysOf(t *testing.T, page http.Handler, query string) (keys keysOfPage) {
	t.Helper()
	code, text := get(page, "/keys.json?"+query)
	if code != http.StatusOK {
		t.Fatal(code, text)
	}
	storetest.Must(t, json.Unmarshal([]byte(text), &keys))
	return keys
}

func TestStoreWithoutTablesShowsNone(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	put(t, s, "orders", 0, 1, 1)
	h := metrics.Handler(s, metrics.ExposeTables("sessions"))
	_, status := get(h, "/status.json")
	if _, series := total(t, h, "table_"); series != 0 || strings.Contains(status, `"Tables"`) {
		t.Errorf("%d series, %s", series, status)
	}
	if code, text := get(h, "/keys.json?table=sessions"); code != http.StatusNotFound {
		t.Error(code, text)
	}
}

func TestEachNodeListsTablesApartFromTopics(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		s := master.Store()
		put(t, s, "orders", 0, 1, 1)
		small := setKey(t, s, "locks", "a", "").Size
		large := setKey(t, s, "sessions", "ann", "online").Size + setKey(t, s, "sessions", "bob", "away").Size
		waitfor.AtLeast(t, "the log of the slave", s.Stats().Visible, func() int64 {
			return slave.Store().Stats().Dispatched
		})
		for _, n := range []*member{master, slave} {
			h := metrics.Handler(n.Store(), n.Node)
			sessions := fmt.Sprintf(`{"Name":"sessions","Keys":2,"Bytes":%d}`, large)
			locks := fmt.Sprintf(`{"Name":"locks","Keys":1,"Bytes":%d}`, small)
			for query, want := range map[string]string{
				"":             `[` + sessions + `,` + locks + `],"All":2,"Selected":2}`,
				"?rows=1":      `[` + sessions + `],"All":2,"Selected":2}`,
				"?filter=LOCK": `[` + locks + `],"All":2,"Selected":1}`,
			} {
				_, status := get(h, "/status.json"+query)
				if !strings.Contains(status, `"Tables":{"Rows":`+want) || strings.Contains(status, "rmq_sys") {
					t.Errorf("%q: want %s in %s", query, want, status)
				}
			}
			if topics := topicsOf(t, h, ""); topics.All != 1 {
				t.Errorf("the topics are %+v", topics)
			}
			expect(t, h, map[string]float64{"table_keys": 3, "table_size_bytes": float64(small + large)})
		}
	})
}

func TestPageOfASlaveWithoutAMasterSaysThatItsTablesAreOld(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		waitfor.Call(t, "the slave", master.Replication().WaitForSlaves)
		setKey(t, master.Store(), "sessions", "ann", "online")
		h := metrics.Handler(slave.Store(), slave.Node, metrics.ExposeTables("sessions"))
		status := func() string {
			_, text := get(h, "/status.json")
			return text
		}
		waitfor.Text(t, "the table", `"Name":"sessions"`, status)
		if keys := keysOf(t, h, "table=sessions"); keys.Stale != "" || strings.Contains(status(), kv.ErrStale.Error()) {
			t.Errorf("a current slave has %+v and %s", keys, status())
		}
		storetest.Must(t, master.Close())
		waitfor.Text(t, "the problem", kv.ErrStale.Error(), status)
		keys := keysOf(t, h, "table=sessions")
		if len(keys.Rows) != 1 || !strings.Contains(keys.Stale, "without a master") {
			t.Errorf("the keys are %+v", keys)
		}
	})
}

func TestOnlyExposedTablesShowKeysAndValues(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	setKey(t, s, "tokens", "hush-key", "hush-value")
	setKey(t, s, "sessions", "ann", "online")
	for _, h := range []http.Handler{
		metrics.Handler(s), metrics.Handler(s, metrics.ExposeTables()),
		metrics.Handler(s, metrics.ExposeTables("sessions", "token")),
	} {
		for path, want := range map[string]int{
			"/status.json": http.StatusOK, "/metrics": http.StatusOK, "/keys.json": http.StatusForbidden,
			"/keys.json?table=tokens":                http.StatusForbidden,
			"/keys.json?table=tokens&table=sessions": http.StatusForbidden,
		} {
			if code, text := get(h, path); code != want || strings.Contains(text, "hush") {
				t.Errorf("%s: %d, %s", path, code, text)
			}
		}
	}
	h := metrics.Handler(s, metrics.ExposeTables("sessions"))
	if keys := keysOf(t, h, "table=sessions&table=tokens"); len(keys.Rows) != 1 || keys.Rows[0].Value != "online" {
		t.Errorf("%+v", keys)
	}
	storetest.Must(t, s.Close())
	if code, text := get(h, "/keys.json?table=sessions"); code != http.StatusServiceUnavailable {
		t.Error(code, text)
	}
}

func TestKeysComeEscapedInBoundedPages(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	var want []keyRow
	for i := range 100 {
		at := setKey(t, s, "t", fmt.Sprintf("\x00\xff&+ %%%03d", i), "\"\\\n\u202e\xfeé")
		want = append(want, keyRow{
			Key: fmt.Sprintf(`\x00\xff&+ %%%03d`, i), Value: `"\\\n\u202e\xfeé`, Bytes: 9,
			Version: fmt.Sprint(kv.VersionOf(at)),
		})
	}
	setKey(t, s, "t", "large", strings.Repeat("v", 5000))
	corruptValue(t, s, setKey(t, s, "t", "damaged", "precious"), "precious")
	h := metrics.Handler(s, metrics.ExposeTables("t"))

	first := keysOf(t, h, "table=t&prefix=%00%ff")
	second := keysOf(t, h, "table=t&prefix=%00%ff&after="+first.Next)
	if !slices.Equal(first.Rows, want[:50]) || !slices.Equal(second.Rows, want[50:]) || second.Next != "" {
		t.Errorf("the pages are %+v and %+v", first, second)
	}
	rows := keysOf(t, h, "table=t&after=a").Rows
	if len(rows) != 2 {
		t.Fatalf("the last keys are %+v", rows)
	}
	if damaged := rows[0]; !damaged.IsLost || damaged.Value != "" {
		t.Errorf("the lost key is %+v", damaged)
	}
	if large := rows[1]; !large.IsCut || len(large.Value) != 1024 || large.Bytes != 5000 {
		t.Errorf("the large value is %+v", large)
	}
}

func TestPageShowsKeysAndValuesAsText(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	h := metrics.Handler(s, metrics.ExposeTables(markup))
	server := httptest.NewServer(http.StripPrefix("/admin", h))
	t.Cleanup(server.Close)
	b := browse(t, server.URL+"/admin/")
	await := func(what, pattern string) {
		t.Helper()
		pattern = strings.ReplaceAll(pattern, "NAME", regexp.QuoteMeta(html.EscapeString(markup)))
		waitfor.State(t, what, func() (string, bool) { return b.shows(pattern) })
	}
	await("a page without tables", `(?s)>master, healthy<.*id="table-section" class="all" hidden`)

	for i := range 50 {
		setKey(t, s, markup, fmt.Sprintf("%s\xff%02d", markup, i), markup+"\x1b")
	}
	corruptValue(t, s, setKey(t, s, markup, "damaged", "precious"), "precious")
	setKey(t, s, markup, "large", strings.Repeat("v", 5000))
	setKey(t, s, "tokens", "k", "v")
	await("the tables", `<td>NAME</td><td>52</td>.*show keys.*<td>tokens</td><td>1</td>.*not exposed`)
	b.evaluate(`document.querySelector("#tables button").click()`)
	await("the first page", `(?s)Keys of NAME<.*<code>NAME\\xff49</code>.*<code>NAME\\x1b</code></td></tr></tbody>`)
	if got := b.evaluate("document.images.length"); got != "0" {
		t.Errorf("the page has %s images", got)
	}
	b.evaluate(`document.getElementById("next-keys").click()`)
	await("the last page", `(?s)id="keys"><tr><td><code>damaged<.*>lost<.*the rest is not shown.*id="next-keys" hidden`)
	b.call("Emulation.setDeviceMetricsOverride", map[string]any{
		"width": 320, "height": 600, "deviceScaleFactor": 1, "mobile": false,
	})
	if got := b.evaluate("document.documentElement.scrollWidth - document.documentElement.clientWidth"); got != "0" {
		t.Errorf("the page is %s pixels wider than a phone", got)
	}
	b.evaluate(`(box => { box.value = "l"; box.oninput() })(document.getElementById("prefix"))`)
	await("the keys with a prefix", `id="keys"><tr><td><code>large<`)
}
