// Package index has the secondary index of a table in memory.
package index

// Sets maps keys to sets of values. It has no empty set, so its memory follows its content. The zero value is an empty
// index. Reading the set of an unknown key yields nothing.
type Sets[K, V comparable] map[K]map[V]struct{}

// Add adds a value to the set of a key.
func (s *Sets[K, V]) Add(key K, value V) {
	if *s == nil {
		*s = Sets[K, V]{}
	}
	set := (*s)[key]
	if set == nil {
		set = map[V]struct{}{}
		(*s)[key] = set
	}
	set[value] = struct{}{}
}

// Remove removes a value from the set of a key. It may be called during a loop over that set.
func (s *Sets[K, V]) Remove(key K, value V) {
	set := (*s)[key]
	delete(set, value)
	if len(set) == 0 {
		delete(*s, key)
	}
}
