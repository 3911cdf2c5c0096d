package mapfile

// Programs reach a Slot through commitlog.FileCache and consumequeue.FileCache, so its exported methods stay.

// slotValue is the value of the last call of SetValue. It is immutable.
type slotValue struct {
	key   int64
	value any
}

// SetValue caches a value for a part of the file. It replaces the value of any other part.
//
// Deprecated: The store does not use these values. Keep them in the caller.
func (s *Slot) SetValue(key int64, v any) { s.value.Store(&slotValue{key, v}) }

// Value returns the value that SetValue has cached, or nil if it was replaced.
//
// Deprecated: The store does not use these values. Keep them in the caller.
func (s *Slot) Value(key int64) any {
	if v := s.value.Load(); v != nil && v.key == key {
		return v.value
	}
	return nil
}
