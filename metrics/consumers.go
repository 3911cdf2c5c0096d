package metrics

import (
	"cmp"
	"context"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/internal/node/topiclag"
	"github.com/warmlog/warmlog/internal/node/workgroups"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/progress"
)

// Rows of the page. Each costs the read of a record.
const defaultRows, maxRows = 12, 200

// retryPrefix begins the name of the retry topic that a broker gives to each group. The page shows such a topic only
// while it has unread messages, because it would otherwise double the rows.
const retryPrefix = "%RETRY%"

// consumer is a group in a topic. Position and Age are those of its queue with the largest lag.
type consumer struct {
	Group, Topic string
	Messages     int64
	// Routes are the nodes that it reads from, first that of the queue with the largest lag. They are absent for the
	// groups of a Lagger that is no node, broker or work queue.
	Routes   []route  `json:",omitempty"`
	CatchUp  *catchUp `json:",omitempty"`
	Diff     int64    // bytes from Position to the end of the log; -1: unknown
	Position int64    // physical offset; -1: unknown
	Age      float64  // seconds
}

// broadcast is a broadcasting group in a topic.
type broadcast struct {
	Group, Topic string
	Routes       []route
}

// route is the node that a group reads some of its queues from.
type route struct {
	Node   string `json:",omitempty"` // absent: none, or unknown
	Role   role   `json:",omitempty"`
	Reason string // a word
	Why    string // the same for an operator
	Queues int

	DecidedBy cause `json:",omitempty"`
}

// readers counts the pairs of group and topic by the role of the node in their first route.
type readers struct{ Master, Slave, None int }

// selection is the part of the consumers, topics and work queues that a request asks for.
type selection struct {
	filter string // in lower case; a part of the group, topic, node, role or reason
	rows   int
}

func selectionOf(query url.Values) selection {
	s := selection{filter: strings.ToLower(strings.TrimSpace(query.Get("filter"))), rows: defaultRows}
	if rows, err := strconv.Atoi(query.Get("rows")); err == nil && rows > 0 {
		s.rows = min(rows, maxRows)
	}
	return s
}

// has reports whether a name passes the filter.
func (s selection) has(name string) bool {
	return s.filter == "" || strings.Contains(strings.ToLower(name), s.filter)
}

func (s selection) includes(l topiclag.Sum, routes []route) bool {
	return s.has(l.Group) || s.has(l.Topic) || slices.ContainsFunc(routes, func(r route) bool {
		return s.has(r.Node) || string(r.Role) == s.filter || r.Reason == s.filter
	})
}

// addConsumers adds the selected consumers with the largest lags to a status, and the sum of the other selected ones.
// The caller holds h.busy.
func (h *handler) addConsumers(ctx context.Context, s *status, workers []workgroups.Progress, wanted selection) {
	ofNode, others, err := h.queueLags(ctx)
	if err != nil {
		s.LagIncomplete = true
		s.Problems = append(s.Problems, "some lags are unknown: "+err.Error())
	}
	now := time.Now()
	h.histories.expire(now)
	var routes *router.Routes
	if h.view != nil {
		routes, s.Readers = h.view.Router.Routes(), new(readers)
	}
	routesOf := h.routing(routes, others, workers)
	rest := topiclag.Sum{Group: topiclag.Others, Topic: topiclag.Others}
	for _, l := range topiclag.Sums(append(ofNode, others...), math.MaxInt) {
		if l.Messages == 0 && strings.HasPrefix(l.Topic, retryPrefix) {
			continue
		}
		its := routesOf(l)
		if routes != nil && its != nil {
			s.Readers.add(its[0].Role)
		}
		s.Lag += l.Messages
		s.Pairs++
		if !wanted.includes(l, its) {
			continue
		}
		if s.Selected++; s.Selected > wanted.rows {
			rest.Messages += l.Messages
			if rest.Queues == nil || l.Queues[0].Messages() > rest.Queues[0].Messages() {
				rest.Queues = l.Queues
			}
			continue
		}
		c := h.locate(ctx, l, s.Max)
		idle := its != nil && its[0].Node == "" && its[0].Reason != router.Unreported.String()
		isConnected := h.view != nil && h.view.Broker != nil && h.view.Broker.HasConsumer(l.Group)
		estimate := h.histories.add(l, now, isConnected).estimate(time.Duration(c.Age*float64(time.Second)), idle)
		if s.WithoutMaster {
			estimate = catchUp{Trend: unknownTrend}
		}
		c.Routes, c.CatchUp = its, &estimate
		s.Consumers = append(s.Consumers, c)
	}
	if rest.Queues != nil {
		s.Consumers = append(s.Consumers, h.locate(ctx, rest, s.Max))
	}
	if h.view != nil && h.view.Broker != nil {
		h.addBroadcasts(s, routes, wanted)
	}
}

// routing returns the function that tells the routes of a group in a topic. others are the lags that came from no
// node or broker, of which only work queues have a route.
func (h *handler) routing(
	routes *router.Routes, others []progress.Lag, workers []workgroups.Progress,
) func(topiclag.Sum) []route {
	unrouted := map[groupTopic]bool{}
	for _, l := range others {
		unrouted[groupTopic{l.Group, l.Topic}] = true
	}
	working := map[groupTopic]bool{}
	for _, p := range workers {
		working[groupTopic{p.Lag.Group, p.Lag.Topic}] = true
	}
	return func(l topiclag.Sum) []route {
		switch pair := (groupTopic{l.Queues[0].Group, l.Queues[0].Topic}); {
		case unrouted[pair] && working[pair]:
			return []route{h.routeOfWorkers(routes, l)}
		case routes != nil && !unrouted[pair]:
			return h.routesOf(routes, l.Queues)
		}
		return nil
	}
}

// routeOfWorkers returns the route of a work queue. routes is nil without a node or broker. The lag is then that of a
// group.Group, which has none at a slave.
func (h *handler) routeOfWorkers(routes *router.Routes, l topiclag.Sum) route {
	r := router.Route{Node: string(master), Reason: router.Works}
	if first := l.Queues[0]; routes != nil {
		r = routes.OfWorkers(first.Group, first.Topic, first.QueueID)
	}
	described := h.describe(r, l.Group)
	described.Queues = len(l.Queues)
	return described
}

func (h *handler) addBroadcasts(s *status, routes *router.Routes, wanted selection) {
	for _, l := range topiclag.Sums(h.view.Broker.Broadcasts(), math.MaxInt) {
		its := h.routesOf(routes, l.Queues)
		s.Readers.add(its[0].Role)
		if len(s.Broadcasts) < wanted.rows && wanted.includes(l, its) {
			s.Broadcasts = append(s.Broadcasts, broadcast{l.Group, l.Topic, its})
		}
	}
}

func (r *readers) add(at role) {
	switch at {
	case master:
		r.Master++
	case slave:
		r.Slave++
	default:
		r.None++
	}
}

// locate returns a consumer with its place in a log that ends at a physical offset.
func (h *handler) locate(ctx context.Context, l topiclag.Sum, end int64) consumer {
	c, q := consumer{Group: l.Group, Topic: l.Topic, Messages: l.Messages, Position: -1, Diff: -1}, l.Queues[0]
	physical, stored, err := h.store.Locate(ctx, q.Topic, q.QueueID, q.Offset)
	if err != nil {
		return c
	}
	c.Position, c.Diff = physical, max(0, end-physical)
	if older, ok := parts.Of(h.store).History.TimeOfOlder(ctx, q.Topic, q.QueueID, q.Offset); ok {
		stored = older
	}
	if stored > 0 {
		c.Age = max(0, h.store.Now().Sub(time.UnixMilli(stored)).Seconds())
	}
	return c
}

// routesOf returns the different routes of the queues of a group in a topic. Queues that are not read count only if
// no other one is.
func (h *handler) routesOf(routes *router.Routes, queues []progress.Lag) []route {
	type counted struct {
		router.Route
		queues int
		lag    int64 // the largest
	}
	var all []counted
	for _, q := range queues {
		r := routes.Of(q.Group, q.Topic, q.QueueID)
		i := slices.IndexFunc(all, func(c counted) bool { return c.Route == r })
		if i < 0 {
			i, all = len(all), append(all, counted{Route: r})
		}
		all[i].queues++
		all[i].lag = max(all[i].lag, q.Messages())
	}
	if slices.ContainsFunc(all, func(c counted) bool { return c.Node != "" }) {
		all = slices.DeleteFunc(all, func(c counted) bool { return c.Node == "" && c.Reason != router.SlaveGone })
	}
	slices.SortFunc(all, func(a, b counted) int {
		return cmp.Or(cmp.Compare(b.lag, a.lag), cmp.Compare(a.Reason, b.Reason), cmp.Compare(a.Node, b.Node))
	})
	list := make([]route, len(all))
	for i, c := range all {
		list[i] = h.describe(c.Route, queues[0].Group)
		list[i].Queues = c.queues
	}
	return list
}

// describe returns the route of a group in words.
func (h *handler) describe(r router.Route, group string) route {
	d := route{Node: r.Node, Reason: r.Reason.String(), Why: r.Reason.Text(), DecidedBy: causeOf(r.Reason)}
	switch {
	case r.Slave:
		d.Role = slave
	case r.Node != "":
		d.Role = master
	case r.Reason == router.NoPulls && h.view.Broker != nil && !h.view.Broker.HasConsumer(group):
		d.Reason, d.Why = "no-consumer", "no consumer is connected"
	}
	if r.Unconfirmed {
		d.Why += "; the slave does not report its consumers"
	}
	return d
}
