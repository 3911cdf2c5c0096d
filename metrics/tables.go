package metrics

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/operate"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/progress"
)

const (
	keysPerPage   = 50
	maxShownValue = 1 << 10 // bytes
)

// ExposeTables returns a Lagger that lets the page of a [Handler] show the keys and values of the named tables of
// package kv. Without it the page has only the names and sizes of tables, as it has no messages.
//
// The handler authenticates no client. So name only tables without secrets, or put it behind your own authentication.
func ExposeTables(names ...string) Lagger { return exposedTables(slices.Clone(names)) }

type exposedTables []string

func (exposedTables) Lags(context.Context) ([]progress.Lag, error) { return nil, nil }

// tableList is the part of the tables that a request asks for.
type tableList struct {
	Rows []table // the largest first
	// All counts the tables, and Selected those that pass the filter.
	All, Selected int
}

// table is a kv.Info for the page.
type table struct {
	Name        string
	Keys, Bytes int64
	IsExposed   bool `json:",omitempty"`
}

// describeTables waits for no master, because the page must also work without one. In a store without tables it costs
// one lookup.
func (c *collector) describeTables(ctx context.Context) ([]kv.Info, error) {
	if !parts.Of(c.store).Tables.IsUsed() {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	return kv.Tables(ctx, c.store, kv.AllowStale)
}

// tables sends the totals of the tables, if there are any.
func (s scrape) tables(all []kv.Info) {
	if len(all) == 0 {
		return
	}
	var keys, bytes int64
	for _, t := range all {
		keys, bytes = keys+t.Keys, bytes+t.Bytes
	}
	s.set("table_keys", keys)
	s.set("table_size_bytes", bytes)
}

// addTables adds the selected tables to a status.
func (h *handler) addTables(ctx context.Context, s *status, wanted selection) {
	all, err := h.describeTables(ctx)
	if err != nil {
		s.Problems = append(s.Problems, "the tables are unknown: "+err.Error())
	}
	// A node with a new disk knows no table yet, but the program may have named some.
	if stale := h.whyStale(ctx); stale != "" && len(all)+len(h.exposed) > 0 {
		s.Problems = append(s.Problems, stale)
	}
	if len(all) == 0 {
		return
	}
	s.Tables = &tableList{Rows: []table{}, All: len(all)}
	all = slices.DeleteFunc(all, func(t kv.Info) bool { return !wanted.has(t.Name) })
	slices.SortStableFunc(all, func(a, b kv.Info) int { return cmp.Compare(b.Bytes, a.Bytes) })
	s.Tables.Selected = len(all)
	for _, t := range all[:min(len(all), wanted.rows)] {
		s.Tables.Rows = append(s.Tables.Rows, table{t.Name, t.Keys, t.Bytes, slices.Contains(h.exposed, t.Name)})
	}
}

// whyStale returns why the tables may be out of date, or "".
func (h *handler) whyStale(ctx context.Context) string {
	if err := parts.Of(h.store).Tables.Stale(ctx); err != nil {
		return err.Error()
	}
	return ""
}

// keyList is a page of the keys of a table.
type keyList struct {
	Rows []entry
	// Next is the parameter after of the next page, escaped for a URL. The last page has none.
	Next string `json:",omitempty"`
	// MayLackKeys is set on the last page if a corrupt record may have had a key that the table now lacks.
	MayLackKeys bool `json:",omitempty"`
	// Stale is why the keys may be out of date.
	Stale string `json:",omitempty"`
}

// entry is a kv.Entry for the page. Its key and value are escaped.
type entry struct {
	Key, Value string
	Version    kv.Version `json:",string"` // JavaScript would round a large number
	Bytes      int        // of the whole value
	IsCut      bool       `json:",omitempty"` // Value is only the beginning
	IsLost     bool       `json:",omitempty"`
}

func (h *handler) serveKeys(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	if !slices.Contains(h.exposed, query.Get("table")) {
		http.Error(w, "the program has not named this table in metrics.ExposeTables", http.StatusForbidden)
		return
	}
	if h.refuseClosed(w) {
		return
	}
	list, err := h.listKeys(r.Context(), operate.KeyQuery{
		Table: query.Get("table"), Prefix: []byte(query.Get("prefix")), After: []byte(query.Get("after")),
		Limit: keysPerPage,
	})
	switch {
	case errors.Is(err, operate.ErrUnknownTable), errors.Is(err, warmlog.ErrInvalid):
		http.Error(w, err.Error(), http.StatusNotFound)
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	default:
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Cache-Control", "no-store")
		_ = json.NewEncoder(w).Encode(list) // fails if the client has left
	}
}

// listKeys reads one page at a time, so that many clients cannot fill the memory with large values.
func (h *handler) listKeys(ctx context.Context, q operate.KeyQuery) (*keyList, error) {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	select {
	case h.listing <- struct{}{}:
		defer func() { <-h.listing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	stale := h.whyStale(ctx)
	page, err := q.Read(ctx, h.store)
	if err != nil && stale != "" {
		return nil, fmt.Errorf("%w; %s", err, stale)
	}
	if err != nil {
		return nil, err
	}
	list := &keyList{Rows: []entry{}, MayLackKeys: page.Hole != nil, Stale: stale}
	for _, e := range page.Entries {
		shown := e.Value[:min(len(e.Value), maxShownValue)]
		list.Rows = append(list.Rows, entry{
			Key: escaped(e.Key), Value: escaped(shown), Version: e.Version, Bytes: len(e.Value),
			IsCut: len(shown) < len(e.Value), IsLost: e.Lost != nil,
		})
		if page.HasMore {
			list.Next = url.QueryEscape(string(e.Key))
		}
	}
	return list, nil
}

// escaped writes backslashes, invisible characters and invalid bytes as in a Go string. It leaves double quotes as they
// are, so that a value in JSON stays readable.
func escaped(b []byte) string {
	quoted := strconv.Quote(string(b))
	return strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
}
