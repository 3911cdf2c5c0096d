package history

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/store/sources"
)

// silences tells since when nodes with older messages have not answered.
type silences struct {
	mu    sync.Mutex
	since map[nodeKey]time.Time // guarded by mu
}

// nodeKey identifies a node. An absent source can share its name with a store that answers.
type nodeKey struct{ name, id string }

func keyOf(o sources.Older) nodeKey { return nodeKey{o.Name, o.ID} }

// note records an answer of a node, or that one is due.
func (s *silences) note(o sources.Older, hasAnswered bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if hasAnswered {
		delete(s.since, keyOf(o))
	} else if s.since[keyOf(o)].IsZero() {
		s.since[keyOf(o)] = time.Now()
	}
}

// lasts reports whether a node has owed an answer for some time.
func (s *silences) lasts(o sources.Older, d time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	began := s.since[keyOf(o)]
	return !began.IsZero() && time.Since(began) >= d
}

// sort moves the silent nodes to the end.
func (s *silences) sort(nodes []sources.Older) {
	var silent []sources.Older
	prompt := slices.DeleteFunc(nodes, func(o sources.Older) bool {
		isSilent := s.lasts(o, remote.Patience)
		if isSilent {
			silent = append(silent, o)
		}
		return isSilent
	})
	copy(nodes[len(prompt):], silent)
}

// keepOnly forgets all nodes but some.
func (s *silences) keepOnly(nodes []sources.Older) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.since, func(key nodeKey, _ time.Time) bool {
		return !slices.ContainsFunc(nodes, func(o sources.Older) bool { return keyOf(o) == key })
	})
}
