package metrics

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"sort"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/node/probe"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication"
)

//go:embed page.html
var page string

const (
	maxScrapes  = 4       // at a time; more get status 503
	mapCells    = 512     // parts of the log in the residency map
	sampleBytes = 1 << 20 // of each part are examined
)

// Handler serves these paths, without authentication:
//
//   - / is a page with throughput, lag, replication, disk, and the residency of the log. With a *node.Node or
//     a *broker.Broker among the Laggers, it shows which node each group reads from, and why. Its links are relative,
//     so it works behind [http.StripPrefix].
//   - /status.json has the data of the page, with the 12 largest lags. The parameter rows selects up to 200, and
//     filter those with a text in their group, topic or node, or with a role or reason.
//   - /metrics has the metrics of a [Collector], of the process, and of each Lagger that is a [prometheus.Collector].
//   - /healthz has status 503 if the store is closed, a condition refuses appends, or a master lacks disk space,
//     slaves or its lease, or is starting. Otherwise it has 200. The body lists the reasons, the conditions,
//     the lasting faults of the group, and the replicas that are disconnected or far behind.
//   - /readyz has status 200 if the next node of a rolling restart may stop: see [replication.Node.Readiness].
//     Otherwise it has 503 and the reason. Without a node among the Laggers, only a master can be ready.
//
// The page says "needs attention" for each line of /healthz. That includes an early warning of a slave that is
// disconnected, or more than 64 MiB or 10 s behind, which by itself changes neither the status of /healthz nor
// warmlog_healthy.
//
// The page has a row for each group and topic, but for a retry topic only while that has unread messages. It estimates
// from the last 30 s when the group catches up. Groups that broadcast keep their offsets in their clients, so they show
// no lag. In /status.json, each of a row's Routes has the Reason for its node as a word, such as "on-disk", and Why as
// a sentence. DecidedBy names the kind of cause, such as the page cache or the settings.
func Handler(store *warmlog.Store, laggers ...Lagger) http.Handler {
	h := &handler{collector: newCollector(store, laggers), began: time.Now(), busy: make(chan struct{}, 1)}
	h.histories = histories{}
	registry := prometheus.NewRegistry()
	registry.MustRegister(h.collector, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	for _, l := range laggers {
		if c, ok := l.(prometheus.Collector); ok {
			registry.MustRegister(c)
		}
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: maxScrapes}))
	mux.HandleFunc("GET /healthz", h.serveHealth)
	mux.Handle("GET /readyz", probe.Readiness(h.readiness))
	mux.HandleFunc("GET /status.json", h.serveStatus)
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Content-Security-Policy", "default-src 'none'; connect-src 'self'; img-src data:; script-src 'unsafe-inline'; style-src 'unsafe-inline'")
		_, _ = io.WriteString(w, page) // fails if the client has left
	})
	return mux
}

type handler struct {
	*collector
	began time.Time
	busy  chan struct{} // has an element while a status is built

	histories histories // guarded by busy
}

// refuseClosed answers with an error if the store is closed, and reports whether it did.
func (h *handler) refuseClosed(w http.ResponseWriter) bool {
	closed := errors.Is(h.store.Health(), warmlog.ErrClosed)
	if closed {
		http.Error(w, warmlog.ErrClosed.Error(), http.StatusServiceUnavailable)
	}
	return closed
}

// status is one update of the page, which computes rates from the counters of several.
type status struct {
	identity
	Dir                string
	Seconds            float64 // since the handler was created, by the monotonic clock
	Master             bool
	Problems           []string `json:",omitempty"`
	Min, Max, Unsynced int64
	Segments, Queues   int
	KeptBy             string `json:",omitempty"` // see warmlog.Stats
	DiskUsed, DiskSize int64
	Stored             int64
	Resident, Cold     pullTotals
	Slowed             bool       // see warmlog.ColdStats
	Fetched            int64      `json:",omitempty"` // bytes that slaves have supplied for cold pulls
	Map                []int      `json:",omitempty"`
	Consumers          []consumer `json:",omitempty"`
	Replication        string     // empty: none
	Peers              []peer     `json:",omitempty"`
	InSync             []string   `json:",omitempty"` // of a master
	// Acks is the number of slaves that must have a message. RestoreAcks returns once so many are in sync.
	Acks, RestoreAcks int `json:",omitempty"`

	Archive      *archiveStatus `json:",omitempty"`
	BacklogCache backlogCache

	Policy    string // by which the store suggests a slave
	Threshold int64  // bytes
	SlaveRead *bool  `json:",omitempty"` // of a node or broker
	Lag       int64  // messages, of all groups
	// Pairs counts the pairs of a group and a topic, except for empty retry topics. Selected counts those that pass the
	// filter.
	Pairs, Selected int
	// Broadcasts are the selected groups whose clients keep the progress, up to the number of rows.
	Broadcasts []broadcast `json:",omitempty"`
	Readers    *readers    `json:",omitempty"` // of a node or broker

	// These fields mark figures that are unknown. LagIncomplete: Lag lacks some groups. WithoutMaster: the lags are
	// those in the log of a slave that follows no master.
	LagIncomplete, WithoutMaster, UnsyncedUnknown bool `json:",omitempty"`
}

// backlogCache has the bytes of the backlog cache on disk, and those that readers have received from it since Open.
type backlogCache struct{ Bytes, HitBytes int64 }

// noticer is a Lagger with a text for the operator, which the page shows among the problems. The tool has one.
type noticer interface{ Notice() string }

func (h *handler) serveStatus(w http.ResponseWriter, r *http.Request) {
	if h.refuseClosed(w) {
		return
	}
	if s := h.status(r.Context(), selectionOf(r.URL.Query())); s != nil {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Cache-Control", "no-store")
		_ = json.NewEncoder(w).Encode(s) // fails if the client has left
	}
}

// status returns the current status, or nil if ctx ends while another one is built.
func (h *handler) status(ctx context.Context, wanted selection) *status {
	select {
	case h.busy <- struct{}{}:
		defer func() { <-h.busy }()
	case <-ctx.Done():
		return nil
	}
	st := h.store.Stats()
	s := &status{
		Dir: h.store.Dir(), Seconds: time.Since(h.began).Seconds(), Master: h.store.Role() == getmessage.Master,
		Segments: st.Segments, Queues: st.Queues, KeptBy: st.KeptBy,
		Slowed: st.Cold.Slowed, Fetched: st.Cold.FetchedBytes, Archive: archiveOf(&st),
		BacklogCache: backlogCache{Bytes: st.Cold.CacheBytes, HitBytes: st.Cold.CacheHitBytes},
		Stored:       h.activity.stored.Load(), Resident: h.activity.pulled(resident), Cold: h.activity.pulled(cold),
	}
	s.Min, s.Max = h.store.Bounds()
	s.Map = residencyMap(h.store, s.Min, s.Max)
	s.DiskUsed, s.DiskSize, _ = h.store.Disk() // both are 0 after an error
	if st.OnDisk != nil {
		s.Unsynced = st.Written - st.OnDisk.Durable
	}
	s.UnsyncedUnknown, s.WithoutMaster = st.OnDisk == nil, h.lacksMaster()
	s.Problems, _ = h.problems(st.Conditions)
	for _, l := range h.laggers {
		if n, ok := l.(noticer); ok && n.Notice() != "" {
			s.Problems = append(s.Problems, n.Notice())
		}
	}
	var node *replication.Status
	if h.node != nil {
		node = new(h.node.Status())
		s.Replication, s.Peers = fmt.Sprintf("epoch %d: %s", node.Epoch, node.State), peers(*node)
		for i, p := range s.Peers {
			if !p.Connected {
				s.Peers[i].Behind = nil
			}
		}
		s.InSync, s.Acks, s.RestoreAcks = inSync(*node), node.Acks, node.RestoreAcks
		s.Master = s.Master || node.Role == "master" // the store of a starting master is a slave
	}
	s.identity = h.identify(s.Master, node)
	reader := parts.Of(h.store).Reader
	s.Policy, s.Threshold = reader.Policy.String(), reader.Threshold()
	if h.view != nil {
		s.SlaveRead = new(h.view.Router.Self().Readable)
		if h.view.Broker != nil && h.view.Broker.Draining() {
			s.Problems = append(s.Problems, "draining: the broker forwards sends to the master, and then stops")
		}
	}
	h.addConsumers(ctx, s, wanted)
	return s
}

// residencyMap divides a range of the log into equal parts, and returns the resident percentage of a sample at the
// beginning of each, or -1 if it is unknown.
func residencyMap(store *warmlog.Store, from, to int64) (cells []int) {
	segments, n := store.Segments(), min(mapCells, to-from)
	for i := range n {
		off, percent := from+(to-from)*i/n, -1
		at := sort.Search(len(segments), func(j int) bool { return segments[j].To > off })
		if at < len(segments) && segments[at].From <= off {
			s := segments[at]
			if f, err := os.Open(s.File); err == nil { // fails if retention has deleted it
				if c := store.Prober().Resident(f, nil, off-s.From, min((to-from)/n, sampleBytes, s.To-off)); c.Known && c.Pages > 0 {
					percent = int(100 * c.Resident / c.Pages)
				}
				_ = f.Close() // nothing was written
			}
		}
		cells = append(cells, percent)
	}
	return cells
}
