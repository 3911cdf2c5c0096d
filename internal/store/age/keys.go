package age

import "time"

// keyTerms are the facts about deduplication that the log does not have. They outlast a process that opens the store
// without a window, such as a tool: it would otherwise delete trimmed messages whose keys are still taken.
type keyTerms struct {
	// Window is the last window of deduplication in ms, or 0.
	Window int64 `json:"window,omitempty"`
	// End is the end of the log when the store was first opened without that window, or 0.
	End int64 `json:"end,omitempty"`
	// DeletedEnd is the end of the last deleted segment, and DeletedTime the time of that place.
	DeletedEnd  int64 `json:"deletedEnd,omitempty"`
	DeletedTime int64 `json:"deletedTime,omitempty"`
}

// adopt applies the window with which a store is opened, and reports whether that is a change. end is that of the log.
func (k *keyTerms) adopt(window time.Duration, end int64) bool {
	before := *k
	switch {
	case window > 0:
		k.Window, k.End = window.Milliseconds(), 0
	case end == 0:
		*k = keyTerms{}
	case k.Window > 0 && k.End == 0:
		k.End = end
	}
	return *k != before
}

// KeyWindow returns the time for which the oldest records of the log hold their unique keys, or 0.
func (t *Timeline) KeyWindow() time.Duration { return time.Duration(t.keys.Window) * time.Millisecond }

// NoteDeleted records the time of the place at which the log begins after the deletion of a segment. Only a store with
// a KeyWindow needs it.
func (t *Timeline) NoteDeleted(end, time int64) {
	t.keys.DeletedEnd, t.keys.DeletedTime = end, time
	if isPassed := t.keys.End > 0 && end >= t.keys.End; isPassed || t.keys.Window == 0 {
		t.keys = keyTerms{}
	}
}

// TimeOfDeleted returns the time of the newest record that the log may have had before its beginning, or 0 if it begins
// at offset 0. It must not be called beside retention.
func (r *Reading) TimeOfDeleted() int64 {
	switch k, begin := r.timeline.keys, r.log.Min(); {
	case begin == 0:
		return 0
	case k.DeletedEnd == begin:
		return min(k.DeletedTime, r.Now)
	default:
		return r.laterTime(begin)
	}
}
