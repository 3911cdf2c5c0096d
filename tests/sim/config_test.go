//go:build linux

package sim_test

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/replication"
)

var without = flag.String("sim.without", "", "features, faults and drills to omit, separated by commas")

// feature adds its operations and rules to a run, before the nodes start.
type feature struct {
	name  string
	oneIn int // of so many seeds has it; some seeds have far fewer features
	add   func(*run)
}

// features are all that a seed can select. Each is off in many runs, so that the others get far.
var features = []feature{
	{"limits", 4, addLimits},
	{"messages", 1, addMessages},
	{"batches", 3, addBatches},
	{"filters", 5, addFilters},
	{"pulls", 3, addPulls},
	{"follows", 3, addFollows},
	{"results", 3, addResults},
	{"resets", 4, addResets},
	{"new-groups", 4, addNewGroups},
	{"trims", 3, addTrims},
	{"trim-consumed", 2, addTrimConsumed},
	{"ages", 4, addAges},
	{"deletions", 2, addDeletions},
	{"replies", 3, addReplies},
	{"timers", 2, addTimers},
	{"work-queues", 3, addWorkQueues},
	{"seeks", 5, addSeeks},
	{"catalogue", 2, addCatalogue},
	{"topic-limits", 3, addTopicLimits},
	{"gives-up", 1, addGivingUp},
}

// largeSegment takes a whole run, as the default size does. The model of power cuts is too slow for it.
const largeSegment = 4 << 20

// config is the group that a seed selects.
type config struct {
	nodes     int
	ttl       time.Duration // of the lease; 0: static mode
	hasVoters bool          // the nodes run the lease themselves
	forwards  bool          // the nodes have Options.Forward
	deadAfter time.Duration
	acks      int
	// hasDefaultAcks is set if the options name no number, and acks is the default.
	hasDefaultAcks bool
	durability     warmlog.Durability
	segment        int64
	window         time.Duration // of deduplication; 0: off
	features       []feature
	faults         []fault
}

// pick returns one of some values, by the random numbers of the plan.
func pick[T any](plan *rand.Rand, all ...T) T { return all[plan.IntN(len(all))] }

// oneOf returns one of some values, for a client.
func oneOf[T any](all ...T) T { return all[rand.N(len(all))] }

// chance reports true once in n calls.
func chance(n int) bool { return rand.N(n) == 0 }

func isOmitted(name string) bool { return slices.Contains(strings.Split(*without, ","), name) }

func newConfig(plan *rand.Rand) config {
	c := config{
		ttl:        pick(plan, 0, 0, 0, 2*time.Second, 2*time.Second, 6*time.Second),
		deadAfter:  pick(plan, 2*time.Second, 5*time.Second, 12*time.Second),
		acks:       pick(plan, 0, 1, 1),
		durability: pick(plan, warmlog.Written, warmlog.Written, warmlog.Flushed),
		segment:    pick[int64](plan, 32<<10, 64<<10, 64<<10, 256<<10, largeSegment),
		window:     pick(plan, 0, window, window),
	}
	sparseness := pick(plan, 1, 2, 4)
	for _, f := range features {
		if (f.oneIn == 1 || plan.IntN(sparseness*f.oneIn) == 0) && !isOmitted(f.name) {
			c.features = append(c.features, f)
		}
	}
	for _, f := range faults {
		isTooSlow := f.name == "power-cut" && c.segment == largeSegment
		if plan.IntN(f.oneIn) == 0 && !isOmitted(f.name) && !isTooSlow {
			c.faults = append(c.faults, f)
		}
	}
	return c
}

// usesDefaultAcks reports whether a seed leaves its number of slaves to the default. Three of five do if that is the
// same number.
func (c *config) usesDefaultAcks(seed uint64) bool {
	mayGoOnAlone := c.isLone() || c.hasLease() && c.nodes == 2
	return mayGoOnAlone == (c.acks == 0) && seed%5 < 3 && !isOmitted("default-acks")
}

// acksOption returns the Acks in the options of the nodes.
func (c *config) acksOption() int {
	if c.hasDefaultAcks {
		return 0
	}
	return cmp.Or(c.acks, replication.NoAcks)
}

func (c *config) hasLease() bool { return c.ttl > 0 }

func (c *config) hasFeature(name string) bool {
	return slices.ContainsFunc(c.features, func(f feature) bool { return f.name == name })
}

func (c *config) hasFault(name string) bool {
	return slices.ContainsFunc(c.faults, func(f fault) bool { return f.name == name })
}

func (c *config) describe() string {
	mode := "static"
	if c.hasLease() {
		mode = fmt.Sprint("lease of ", c.ttl)
	}
	if c.hasVoters {
		mode += " with voters"
	}
	if c.hasDefaultAcks {
		mode += ", by default"
	}
	text := fmt.Sprintf("%d nodes, %s, Acks %d, DeadAfter %v, flushed %v, segments of %d KiB, window %v\nfeatures:",
		c.nodes, mode, c.acks, c.deadAfter, c.durability == warmlog.Flushed, c.segment>>10, c.window)
	for _, f := range c.features {
		text += " " + f.name
	}
	text += "\nfaults:"
	for _, f := range c.faults {
		text += " " + f.name
	}
	return text
}
