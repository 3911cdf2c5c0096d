//go:build linux

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/node"
)

// entryPrefix begins the names of the topics that have an entry in the catalogue, and never a message.
const entryPrefix = "entry"

// catalogue has what clients have written to the entries, by name.
type catalogue struct {
	r       *run
	entries map[string][]*version
	made    int // versions
}

// version is an attempt to create, change or delete an entry.
type version struct {
	topic  node.Topic // zero for a deletion
	parent *version   // what a change has found
	period            // of the call
	// confirmed is zero unless the call has succeeded. It may still have taken effect, but not after a later call.
	confirmed moment
	first     origin // the next byte of the log when the call began
	isVoid    bool   // the group has lost it for sure
}

func (v *version) isDeletion() bool { return v.topic.Name == "" }

// addCatalogue adds rivals that create, change and delete a few entries. Further entries are written once, so their
// records leave the logs.
func addCatalogue(r *run) {
	c := &catalogue{r: r, entries: map[string][]*version{}}
	r.catalogue = c
	contested := func() string { return fmt.Sprint(entryPrefix, rand.N(2)) }
	r.operation(pick(r.plan, 2*time.Second, 6*time.Second, 40*time.Second), func() {
		name := contested()
		if chance(6) && len(c.entries) > 0 {
			name = oneOf(sortedKeys(c.entries)...)
		}
		concurrently(1+rand.N(3), func() {
			time.Sleep(rand.N(3 * latency))
			oneOf(c.create, c.create, c.change, c.change, c.change, c.change, c.delete)(name)
		})
	})
	r.operation(20*time.Second, func() {
		name := fmt.Sprint(entryPrefix, time.Since(r.began).Milliseconds())
		concurrently(2, func() { c.create(name) })
	})
	r.operation(3*time.Second, func() {
		_ = r.atAnyNode(func(ctx context.Context, p *process) error {
			asked := p.beginRead()
			all, err := p.Topics(ctx)
			if err == nil && !p.isDead {
				c.checkList(p.name, all, p.endRead(asked))
			}
			return err
		})
	})
	r.rule(func() {
		c.judgeVersions()
		for _, p := range r.running() {
			c.checkOutcome(p)
		}
	})
}

// judgeVersions finds the confirmed calls of this round that are void, and counts the checks of "keeps-change".
func (c *catalogue) judgeVersions() {
	for _, versions := range c.entries {
		for _, v := range versions {
			if v.confirmed.After(c.r.round.began) {
				v.isVoid = v.confirmed.isVoid()
				c.r.judges("keeps-change", !c.isKept(v) && !v.isVoid)
			}
		}
	}
}

// checkOutcome checks the entries of a node after a round. It must show no version that is void.
func (c *catalogue) checkOutcome(p *process) {
	all := c.r.topicsAt(p.Node)
	c.checkList(p.name, all, time.Now())
	for _, t := range all {
		if strings.HasPrefix(t.Name, entryPrefix) && c.checkEntry(p.name, t, time.Time{}).isVoid {
			c.fail("keeps-change", t.Name, "%s has %q, whose record the log lacks", p.name, t.Metadata)
		}
	}
}

// beginRead returns the time up to which a node must know all confirmed changes. It is zero unless the node leads.
func (p *process) beginRead() (asked time.Time) {
	if p.isCurrentMaster() {
		asked = time.Now()
	}
	return asked
}

// endRead returns the result of beginRead if the node still leads.
func (p *process) endRead(asked time.Time) time.Time {
	if !p.isCurrentMaster() {
		return time.Time{}
	}
	return asked
}

// propose adds a version. Its Metadata has a counter of the changes and a number of its own, and its limits have that
// number, too. So a mix of two versions is none of them.
func (c *catalogue) propose(p *process, name string, parent *version, began time.Time) *version {
	c.made++
	n, count := int64(c.made), 0
	v := &version{parent: parent, period: period{from: began}, first: p.next()}
	v.topic = node.Topic{Name: name, Queues: 1 + rand.N[int32](2), MaxMessages: oneOf(0, n), MaxBytes: oneOf(0, n)}
	v.topic.MaxAge = oneOf(0, 0, node.Forever, time.Duration(n)*time.Hour)
	for ancestor := parent; ancestor != nil; ancestor = ancestor.parent {
		count++
	}
	if parent != nil {
		v.topic.Queues += parent.topic.Queues - 1
	}
	v.topic.Metadata = fmt.Appendf(nil, "change %d, version %d", count, n)
	c.entries[name] = append(c.entries[name], v)
	return v
}

// end notes the result of the call that has written a version.
func (c *catalogue) end(p *process, name string, v *version, err error) {
	v.to = time.Now()
	if err == nil && !p.isDead {
		v.confirmed = p.nowSince(v.first)
	}
	isRefused := errors.Is(err, node.ErrTopicExists)
	if _, isSlave := errors.AsType[*node.NotMasterError](err); (isSlave || isRefused) && !p.isDead {
		c.entries[name] = slices.DeleteFunc(c.entries[name], func(other *version) bool { return other == v })
		return
	}
	c.r.log("%s: %s gets %q: %v", p.name, name, v.topic.Metadata, err)
}

func (c *catalogue) create(name string) {
	_ = c.r.atMaster(func(ctx context.Context, p *process) error {
		asked := p.beginRead()
		v := c.propose(p, name, nil, time.Now())
		err := p.CreateTopic(ctx, v.topic)
		c.end(p, name, v, err)
		if c.isKept(v) {
			c.checkAbsence(p.name, name, asked)
			c.checkCreation(name, v)
		}
		asked = p.endRead(asked)
		mayExist := func(v *version) bool { return !v.isDeletion() && c.successor(name, v, asked) == nil }
		if errors.Is(err, node.ErrTopicExists) && !p.isDead && !slices.ContainsFunc(c.entries[name], mayExist) {
			c.fail("keeps-change", name, "%s refuses to create it, although it does not exist", p.name)
		}
		return finalUnlessSlave(err)
	})
}

func (c *catalogue) change(name string) {
	_ = c.r.atMaster(func(ctx context.Context, p *process) error {
		var v *version
		began, asked := time.Now(), p.beginRead()
		err := p.ChangeTopic(ctx, name, func(t *node.Topic) error {
			if p.isDead {
				return errDown
			}
			v = c.propose(p, name, c.checkEntry(p.name, *t, p.endRead(asked)), began)
			*t = v.topic
			return nil
		})
		if v != nil {
			c.end(p, name, v, err)
			c.checkChange(name, v)
		}
		if errors.Is(err, node.ErrUnknownTopic) && !p.isDead {
			c.checkAbsence(p.name, name, p.endRead(asked))
		}
		return finalUnlessSlave(err)
	})
}

func (c *catalogue) delete(name string) {
	_ = c.r.atMaster(func(ctx context.Context, p *process) error {
		v := &version{period: period{from: time.Now()}, first: p.next()}
		c.entries[name] = append(c.entries[name], v)
		err := p.DeleteTopic(ctx, name)
		c.end(p, name, v, err)
		return finalUnlessSlave(err)
	})
}

func (c *catalogue) fail(rule, name, format string, args ...any) {
	c.r.fail(violation{rule, name, name + ": " + fmt.Sprintf(format, args...)})
}

// isKept reports whether the group must not lose a version.
//
// A slave that starts over skips a part of the log, and gets the topics beside it. If its promotion is forced before
// they arrive, it lacks the changes in that part, although its log ends later. It must report that as ages-unknown.
func (c *catalogue) isKept(v *version) bool {
	at := v.confirmed
	hasSkipped := func(g *reign) bool { return g.from.After(at.Time) && at.end <= g.skipsTopics }
	return at.isSafe() && (!c.r.mayLose(at.Time) || !slices.ContainsFunc(c.r.reigns, hasSkipped))
}

// successor returns a version that has replaced another one for sure before a time, or nil.
func (c *catalogue) successor(name string, old *version, before time.Time) *version {
	for _, v := range c.entries[name] {
		isLater := v.parent == old || !old.to.IsZero() && old.to.Before(v.from)
		if isLater && c.isKept(v) && v.to.Before(before) {
			return v
		}
	}
	return nil
}

// checkEntry checks that a topic is one of the versions, and that none has replaced it before a time.
func (c *catalogue) checkEntry(where string, t node.Topic, asked time.Time) *version {
	i := slices.IndexFunc(c.entries[t.Name], func(v *version) bool { return reflect.DeepEqual(v.topic, t) })
	if i < 0 {
		c.r.abort("whole-change", "%s has %+v, which no client has written", where, t)
	}
	v := c.entries[t.Name][i]
	if next := c.successor(t.Name, v, asked); next != nil {
		c.fail("keeps-change", t.Name, "%s has %q instead of %q", where, t.Metadata, next.topic.Metadata)
	}
	return v
}

// checkAbsence checks that a deletion may have followed each version that was confirmed before a time.
func (c *catalogue) checkAbsence(where, name string, asked time.Time) {
	for _, v := range c.entries[name] {
		if !v.isDeletion() && c.isKept(v) && v.to.Before(asked) && !c.mayBeDeleted(name, v.from) {
			c.fail("keeps-change", name, "%s lacks it, but %q was confirmed", where, v.topic.Metadata)
		}
	}
}

// mayBeDeleted reports whether a deletion was under way since a time.
func (c *catalogue) mayBeDeleted(name string, since time.Time) bool {
	return slices.ContainsFunc(c.entries[name], func(v *version) bool {
		return v.isDeletion() && !v.isVoid && (v.to.IsZero() || !v.to.Before(since))
	})
}

// checkList checks all entries in a list of topics.
func (c *catalogue) checkList(where string, all []node.Topic, asked time.Time) {
	isListed := map[string]bool{}
	for _, t := range all {
		if isListed[t.Name] = true; strings.HasPrefix(t.Name, entryPrefix) {
			c.checkEntry(where, t, asked)
		}
	}
	for _, name := range sortedKeys(c.entries) {
		if !isListed[name] {
			c.checkAbsence(where, name, asked)
		}
	}
}

// checkCreation checks that no other creation has succeeded, unless a deletion may have come between them.
func (c *catalogue) checkCreation(name string, created *version) {
	for _, v := range c.entries[name] {
		isRival := v != created && !v.isDeletion() && v.parent == nil && c.isKept(v)
		if isRival && !c.mayBeDeleted(name, v.from) && !c.mayBeDeleted(name, created.from) {
			c.fail("creates-once", name, "both %q and %q were created", v.topic.Metadata, created.topic.Metadata)
		}
	}
}

// checkChange checks that no other change has succeeded that has found the same version.
func (c *catalogue) checkChange(name string, changed *version) {
	for _, v := range c.entries[name] {
		if v != changed && v.parent == changed.parent && c.isKept(v) && c.isKept(changed) {
			c.fail("whole-change", name, "both %q and %q were confirmed", v.topic.Metadata, changed.topic.Metadata)
		}
	}
}

// checkCopy checks the entries of a backup or a restored archive, which it opens as a node alone.
func (c *catalogue) checkCopy(where, dir string, o warmlog.Options, asked time.Time) {
	o.PauseRetention = true
	n, err := node.Open(c.r.ctx, dir, c.r.aloneWith(o, nil))
	if err != nil {
		c.r.abort("opens", "%s: %v", where, err)
	}
	c.checkList(where, c.r.topicsAt(n), asked)
	if err := n.Close(); err != nil {
		c.r.abort("closes", "%s: %v", where, err)
	}
}

func (r *run) topicsAt(n *node.Node) []node.Topic {
	all, err := n.Topics(r.ctx)
	if err != nil {
		r.abort("same-topics", "the topics cannot be listed: %v", err)
	}
	return all
}

// hasSameTopics returns an error unless a node lists the topics of the master.
func (r *run) hasSameTopics(p *process) error {
	leader := r.leader()
	if leader == nil {
		return errors.New("no node leads")
	}
	own, want := r.topicsAt(p.Node), r.topicsAt(leader.Node)
	if !reflect.DeepEqual(own, want) {
		return fmt.Errorf("it lists %+v, and the master %+v", own, want)
	}
	return nil
}
