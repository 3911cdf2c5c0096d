package naming

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/broker/internal/quota"
	"github.com/warmlog/warmlog/internal/files/tables"
)

// Expiry is how long a broker stays in the routes after its last registration, unless the registration has another time.
const Expiry = 2 * time.Minute

// masterID is the id of the master among the brokers with a name.
const masterID = 0

// Registration describes a broker to a name server.
type Registration struct {
	Cluster string
	Name    string        // shared by the brokers that hold the same messages
	ID      int64         // 0: the master
	Address string        // for clients
	HA      string        // for slaves
	Expiry  time.Duration // 0: [Expiry]
	Version tables.DataVersion
	// Topics of a master are added to the routes. Those that are not in it stay, unless the next fields remove them.
	// Those of a slave with ActingMaster replace its earlier ones, and count only while there is no master.
	Topics map[string]tables.Topic
	// AllTopics removes the topics that a master lacks in Topics from the routes of its group. Deleted does so for
	// single topics. RocketMQ's name servers ignore both.
	AllTopics bool
	Deleted   []string

	ActingMaster bool // as a slave, it serves consumers in place of an absent master
}

// Registered is the answer to a slave's registration: the addresses of the master with the same name. They are empty if
// there is none, and for a master.
type Registered struct {
	MasterAddress, MasterHA string
}

// ErrFull is returned for a registration that exceeds a limit of the table.
var ErrFull = errors.New("the name service has reached its limit of brokers or topics")

// Table has the registered brokers. The zero value is ready for use. All methods may be called concurrently.
type Table struct {
	// MaxBrokers and MaxTopics limit the table; 0: 10,000 brokers and 1,000,000 topics. A topic counts once for each name
	// of brokers that have it. The topics of slaves have a second such limit, beyond which they are ignored. Set
	// both before the first use.
	MaxBrokers, MaxTopics int

	mu     sync.Mutex
	groups map[string]*group // by name; guarded by mu
}

// group has the brokers with the same name.
type group struct {
	cluster string
	brokers map[int64]*broker       // by id
	topics  map[string]tables.Topic // of masters
	isOwn   bool                    // a master has registered with AllTopics
	drained bool                    // see Table.setDrained
}

type broker struct {
	address, ha string
	seen        time.Time // last registration or heartbeat
	expiry      time.Duration
	version     tables.DataVersion
	acting      bool                    // see Registration.ActingMaster
	topics      map[string]tables.Topic // of a slave that can act as the master
}

func (b *broker) alive(now time.Time) bool { return now.Sub(b.seen) < b.expiry }

// Register adds a broker, or updates it. A broker has one id: it loses the one that it had before. It replaces another
// broker with its id, unless that one is alive and has a higher state version. Then nothing changes, as with [ErrFull].
func (t *Table) Register(r *Registration, now time.Time) (Registered, error) {
	return t.register(r, now, nil)
}

// register is Register for a sender that has registered some brokers before, and may only take its share of the table.
func (t *Table) register(r *Registration, now time.Time, own []brokerKey) (Registered, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	g := t.groups[r.Name]
	if g == nil {
		g = &group{brokers: map[int64]*broker{}, topics: map[string]tables.Topic{}}
	}
	if err := t.checkRoomLocked(g, r, own); err != nil {
		return Registered{}, err
	}
	if t.groups == nil {
		t.groups = map[string]*group{}
	}
	t.groups[r.Name] = g
	old := g.brokers[r.ID]
	if old == nil || old.address == r.Address || !old.alive(now) || old.version.StateVersion <= r.Version.StateVersion {
		g.register(r, now)
		if r.ID != masterID && r.ActingMaster && t.slaveTopicsLocked()+len(r.Topics) <= t.maxTopics() {
			g.brokers[r.ID].topics = readOnly(r.Topics)
		}
	}
	if master := g.brokers[masterID]; r.ID != masterID && master != nil && master.alive(now) {
		return Registered{master.address, master.ha}, nil
	}
	return Registered{}, nil
}

func (g *group) register(r *Registration, now time.Time) {
	g.cluster = r.Cluster
	if master := g.brokers[masterID]; r.ID == masterID && (master == nil || master.address != r.Address) {
		g.drained = false
	}
	maps.DeleteFunc(g.brokers, func(_ int64, b *broker) bool { return b.address == r.Address })
	expiry := r.Expiry
	if expiry <= 0 {
		expiry = Expiry
	}
	g.brokers[r.ID] = &broker{r.Address, r.HA, now, expiry, r.Version, r.ActingMaster, nil}
	if r.ID != masterID {
		return
	}
	if r.AllTopics {
		g.isOwn = true
		clear(g.topics)
	}
	for _, name := range r.Deleted {
		delete(g.topics, name)
	}
	for name, topic := range r.Topics { // RocketMQ's brokers send changed topics only
		g.topics[name] = routeOf(topic)
	}
}

// routeOf returns the settings of a topic that routes have.
func routeOf(t tables.Topic) tables.Topic {
	return tables.Topic{Perm: t.Perm, ReadQueues: t.ReadQueues, WriteQueues: t.WriteQueues, SysFlag: t.SysFlag}
}

// readOnly returns the routes of topics without the permission to write.
func readOnly(topics map[string]tables.Topic) map[string]tables.Topic {
	routes := make(map[string]tables.Topic, len(topics))
	for name, topic := range topics {
		topic.Perm &^= permWrite
		routes[name] = routeOf(topic)
	}
	return routes
}

func (t *Table) maxTopics() int { return cmp.Or(t.MaxTopics, 1_000_000) }

func (t *Table) slaveTopicsLocked() (n int) {
	for _, g := range t.groups {
		for _, b := range g.brokers {
			n += len(b.topics)
		}
	}
	return n
}

// actingMaster returns the slave that serves a topic in place of the master, or nil. It prefers slaves that have
// registered the topic, among those the newest epoch, and then the lowest id.
func (g *group) actingMaster(topic string) (best *broker) {
	if g.brokers[masterID] != nil {
		return nil
	}
	rank := func(b *broker) int64 {
		if _, ok := b.topics[topic]; ok {
			return max(b.version.StateVersion, 0)
		}
		return -1
	}
	for _, id := range slices.Sorted(maps.Keys(g.brokers)) {
		if b := g.brokers[id]; b.acting && (best == nil || rank(b) > rank(best)) {
			best = b
		}
	}
	return best
}

// checkRoomLocked returns an error unless a registration is within the limits, and within the share of its sender.
func (t *Table) checkRoomLocked(g *group, r *Registration, own []brokerKey) error {
	brokers := share{limit: cmp.Or(t.MaxBrokers, 10_000), held: len(own)}
	topics := share{limit: t.maxTopics()}
	ownNames := map[string]bool{}
	for _, key := range own {
		ownNames[key.name] = true
	}
	for name, g := range t.groups {
		brokers.used, topics.used = brokers.used+len(g.brokers), topics.used+len(g.topics)
		if ownNames[name] {
			topics.held += len(g.topics)
		}
	}
	if g.brokers[r.ID] == nil {
		brokers.added++
	}
	if r.ID == masterID && r.AllTopics {
		topics.added = max(len(r.Topics)-len(g.topics), 0)
	} else if r.ID == masterID {
		for name := range r.Topics {
			if _, ok := g.topics[name]; !ok {
				topics.added++
			}
		}
	}
	return cmp.Or(brokers.check("brokers"), topics.check("topics"))
}

// share describes a limit of the table: how much of it is used, held by one sender, and added by its registration.
type share struct{ limit, used, held, added int }

func (s share) check(what string) error {
	if s.added == 0 || quota.Allows(s.held, s.added, s.limit-s.used) {
		return nil
	}
	return fmt.Errorf("%w: it has %d of %d %s, and this connection has registered %d",
		ErrFull, s.used, s.limit, what, s.held)
}

// Heartbeat extends the time of a broker in the routes. It returns false for an unknown broker.
func (t *Table) Heartbeat(name, address string, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := t.findLocked(name, address)
	if b != nil {
		b.seen = now
	}
	return b != nil
}

// Version returns the version of a broker's topics in its last registration. ok is false for an unknown broker.
func (t *Table) Version(name, address string) (v tables.DataVersion, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if b := t.findLocked(name, address); b != nil {
		return b.version, true
	}
	return v, false
}

func (t *Table) findLocked(name, address string) *broker {
	if g := t.groups[name]; g != nil {
		for _, b := range g.brokers {
			if b.address == address {
				return b
			}
		}
	}
	return nil
}

// Unregister removes a broker, and the topics of its name if it was the last one.
func (t *Table) Unregister(name, address string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.removeLocked(func(of string, b *broker) bool { return of == name && b.address == address })
}

// Expire removes the brokers that have not registered in time, and returns their addresses.
func (t *Table) Expire(now time.Time) (expired []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.removeLocked(func(_ string, b *broker) bool {
		if b.alive(now) {
			return false
		}
		expired = append(expired, b.address)
		return true
	})
	return expired
}

func (t *Table) removeLocked(match func(name string, b *broker) bool) {
	for name, g := range t.groups {
		maps.DeleteFunc(g.brokers, func(_ int64, b *broker) bool { return match(name, b) })
		if len(g.brokers) == 0 {
			delete(t.groups, name)
		}
	}
}

// DeleteTopic removes a topic from all routes until a broker registers it again.
func (t *Table) DeleteTopic(topic string) { t.deleteClusterTopic("", topic) }

// deleteClusterTopic is DeleteTopic for the brokers of one cluster, or of all if its name is empty.
func (t *Table) deleteClusterTopic(cluster, topic string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, g := range t.groups {
		if cluster != "" && g.cluster != cluster {
			continue
		}
		delete(g.topics, topic)
		for _, b := range g.brokers {
			delete(b.topics, topic)
		}
	}
}

// setDrained makes all routes of the brokers with a name read-only, also those of later topics, or gives them their
// registered permissions again. It returns the number of their topics. The drain also ends when a master registers that
// has restarted or taken over, as in RocketMQ.
func (t *Table) setDrained(name string, drained bool) (topics int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	g := t.groups[name]
	if g == nil {
		return 0
	}
	g.drained = drained
	return len(g.topics)
}

// clusterOf returns the cluster of the brokers with a name, or "" if there are none.
func (t *Table) clusterOf(name string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if g := t.groups[name]; g != nil {
		return g.cluster
	}
	return ""
}

// has reports whether a broker with a name is registered.
func (t *Table) has(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.groups[name] != nil
}

// routedGroups returns the names of the groups that have registered topics, each with whether it may be RocketMQ's.
func (t *Table) routedGroups() map[string]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	isForeign := map[string]bool{}
	for name, g := range t.groups {
		for id, b := range g.brokers {
			if id == masterID || len(g.topics)+len(b.topics) > 0 {
				isForeign[name] = !g.isOwn
			}
		}
	}
	return isForeign
}

// named is Brokers for one name. Each broker asks for it once a second.
func (t *Table) named(name string) []Brokers {
	t.mu.Lock()
	defer t.mu.Unlock()
	if g := t.groups[name]; g != nil {
		return []Brokers{g.list(name, g.actingMaster(""))}
	}
	return nil
}

// Topics returns the names of all topics, sorted.
func (t *Table) Topics() []string { return t.clusterTopics("") }

// clusterTopics returns those of one cluster, or of all if its name is empty.
func (t *Table) clusterTopics(cluster string) []string {
	all := map[string]bool{}
	t.mu.Lock()
	for _, g := range t.groups {
		if cluster != "" && g.cluster != cluster {
			continue
		}
		for topic := range g.topics {
			all[topic] = true
		}
		if g.brokers[masterID] != nil {
			continue
		}
		for _, b := range g.brokers {
			for topic := range b.topics {
				all[topic] = true
			}
		}
	}
	t.mu.Unlock()
	return slices.Sorted(maps.Keys(all))
}

// Brokers are the brokers with the same name.
type Brokers struct {
	Name, Cluster string
	Addresses     map[int64]string // by id
	ActingMaster  string           // while there is no master, the address of a slave that can act as one
}

// Brokers returns the brokers that have a topic, sorted by name, with the configuration of the topic at each name. An
// empty topic selects all brokers.
func (t *Table) Brokers(topic string) (list []Brokers, topics []tables.Topic) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(t.groups)) {
		g := t.groups[name]
		acting := g.actingMaster(topic)
		config, ok := g.topics[topic]
		if !ok && acting != nil {
			config, ok = acting.topics[topic]
		}
		if topic != "" && !ok {
			continue
		}
		if g.drained {
			config.Perm &^= permWrite
		}
		list, topics = append(list, g.list(name, acting)), append(topics, config)
	}
	return list, topics
}

// list describes a group with its acting master, which may be nil.
func (g *group) list(name string, acting *broker) Brokers {
	one := Brokers{Name: name, Cluster: g.cluster, Addresses: map[int64]string{}}
	for id, b := range g.brokers {
		one.Addresses[id] = b.address
	}
	if acting != nil {
		one.ActingMaster = acting.address
	}
	return one
}
