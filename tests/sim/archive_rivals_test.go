//go:build linux

package sim_test

import (
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/node"
)

// A master that was promoted while it was cut off does not know the last removals, and claims its objects only with its
// first head. An object without a message waits for no node, so the other master may delete it until then. The promoted
// one would report a corruption, for which many rules would need an excuse. Instead, the bucket ignores the deletion.

// unpublishedRival returns a master of the group, other than a process, that has published no head in its epoch.
func (a *archiving) unpublishedRival(p *process) *process {
	if !slices.Contains(a.r.machines, p.machine) || !a.r.mayLose(time.Now()) {
		return nil
	}
	for _, other := range a.r.running() {
		if other != p && other.state.Role == node.Master && a.publishedIn[other.machine] < other.state.Epoch {
			return other
		}
	}
	return nil
}

// excusesDeletion reports whether a process may delete an object although a rival may need it.
func (a *archiving) excusesDeletion(p *process, key string) bool {
	rival := a.unpublishedRival(p)
	if _, exists := a.objects[key]; !exists || rival == nil || path.Dir(key) != "data" {
		return false
	}
	messages := a.messagesOf(key)
	isExcused := len(messages) > 0 && !slices.ContainsFunc(messages, a.mustKeep)
	return !a.r.judges("keeps-objects", isExcused)
}

// messagesOf returns the messages that an object had in the root for which it was written.
func (a *archiving) messagesOf(key string) []archived.Loss {
	c := archived.NewClient(a.roots, 0) // all other objects are lacks there
	defer c.Close()
	prefix := "catalog/roots/" + path.Base(key[:strings.LastIndex(key, "-")])
	for _, name := range sortedKeys(a.roots) {
		if !strings.HasPrefix(name, prefix) {
			continue
		}
		h := archived.Head{End: math.MaxInt64}
		_, err := fmt.Sscanf(path.Base(name), "%x-%d-%x", &h.Log, &h.Root.Commit, &h.Root.ID)
		check(err)
		root, err := c.Load(a.r.ctx, h)
		check(err)
		lacks, err := c.Lacks(a.r.ctx, root)
		check(err)
		if i := slices.IndexFunc(lacks, func(l archived.Lack) bool { return l.Key == key }); i >= 0 {
			return lacks[i].Losses
		}
	}
	return nil
}

// mustKeep reports whether no trim, deletion or age explains the removal of the last of some messages.
func (a *archiving) mustKeep(l archived.Loss) bool {
	return slices.ContainsFunc(a.r.topics, func(t *topic) bool {
		return t.name == l.Topic && !t.mayBeGone(place{l.ID, l.To - 1})
	})
}
