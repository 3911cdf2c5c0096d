package etcdtest

import (
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// Cluster is an etcd with three members. They reach each other through proxies, which can isolate one of them.
type Cluster struct {
	Members   []*Server
	Endpoints []string // their addresses

	t testing.TB

	mu       sync.Mutex
	isolated *Server                // nil: none; guarded by mu
	requests map[*http.Request]link // in progress; guarded by mu
}

// link is a request of one member to another.
type link struct {
	from, to string // URLs; from is empty in a forwarded renewal of a lease
	cancel   context.CancelFunc
}

func (l link) touches(s *Server) bool { return s != nil && (l.from == s.peer || l.to == s.peer) }

const proxyPort = ":2381"

// StartCluster is like [Start] for three members.
func StartCluster(t testing.TB, flags ...string) *Cluster {
	t.Helper()
	c := &Cluster{t: t, requests: map[*http.Request]link{}}
	var initial []string
	for range 3 {
		s := newServer(t, proxyPort, flags)
		c.Members, c.Endpoints = append(c.Members, s), append(c.Endpoints, s.Address)
		initial = append(initial, s.initial)
		c.startProxy(s)
	}
	for _, s := range c.Members {
		s.initial = strings.Join(initial, ",")
		s.launch()
	}
	c.awaitHealth()
	return c
}

func (c *Cluster) awaitHealth() {
	c.t.Helper()
	for _, s := range c.Members {
		s.awaitHealth()
	}
}

func (c *Cluster) startProxy(s *Server) {
	c.t.Helper()
	l, err := net.Listen("tcp", s.host+proxyPort)
	if err != nil {
		c.t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.host + peerPort})
	proxy.Transport = &http.Transport{DisableKeepAlives: true}
	proxy.FlushInterval = -1
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	proxy.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer c.track(r, link{r.Header.Get("X-PeerURLs"), s.peer, cancel})()
		proxy.ServeHTTP(w, r.WithContext(ctx))
	})}
	go func() { _ = server.Serve(l) }() // until Close
	c.t.Cleanup(func() { _ = server.Close() })
}

// track lets Isolate cancel a request until done is called.
func (c *Cluster) track(r *http.Request, l link) (done func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests[r] = l
	if l.touches(c.isolated) {
		l.cancel()
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.requests, r)
	}
}

// Isolate cuts a member off from the others. Clients still reach it.
func (c *Cluster) Isolate(s *Server) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isolated = s
	for _, l := range c.requests {
		if l.touches(s) {
			l.cancel()
		}
	}
}

// Heal ends an isolation, continues paused members, starts stopped ones, and waits until all answer.
func (c *Cluster) Heal() {
	c.t.Helper()
	c.Isolate(nil)
	for _, s := range c.Members {
		if s.process == nil {
			s.launch()
		}
		s.Resume()
	}
	c.awaitHealth()
}

// Leader returns the index of etcd's leader. All members must work.
func (c *Cluster) Leader() int {
	c.t.Helper()
	return waitfor.State(c.t, "a leader of etcd", func() (int, bool) {
		for i, s := range c.Members {
			var status struct {
				Header struct {
					Member string `json:"member_id"`
				}
				Leader string
			}
			if s.post("maintenance/status", "{}", &status) == nil && status.Leader == status.Header.Member {
				return i, true
			}
		}
		return 0, false
	})
}
