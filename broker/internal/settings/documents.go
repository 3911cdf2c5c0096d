package settings

import (
	"maps"
	"time"

	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/internal/node/catalog"
)

// offer is a newer entry in a document whose record the log has not reached.
type offer struct {
	entry
	from origin
	age  time.Duration // of a topic, as in catalog.Limits
}

func (l *Log) newOffer(key Key, e entry, from origin) offer {
	o := offer{entry: e, from: from}
	if key.Table == Topics && e.Value != nil {
		if topic, err := catalog.DecodeTopic(key.Name, e.Value); err == nil { // else it never reaches the table
			o.age = l.o.Tables.Catalog().LimitsOf(key.Name, &topic).MaxAge
		}
	}
	return o
}

// OfferedAges returns the ages that topics will have when the log has reached the records of their changes.
func (l *Log) OfferedAges() map[string]time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	ages := map[string]time.Duration{}
	for key, o := range l.deferred {
		if key.Table == Topics {
			ages[key.Name] = o.age
		}
	}
	return ages
}

// verdict is the decision on an entry of another broker.
type verdict uint8

const (
	undecided verdict = iota
	accepted
	rejected
)

// judgeLocked decides whether an entry with an origin belongs to the history of this log.
func (l *Log) judgeLocked(key Key, from origin) verdict {
	if l.origins[key] == from {
		return accepted
	}
	if end, ended := l.parts.Replication.EpochEnd(from.Epoch); ended && from.End > end {
		return rejected
	}
	switch oldest, _ := l.store.Bounds(); {
	case from.End <= max(oldest, l.unreadable):
		return accepted
	case from.End <= l.applied: // the log has a later record of the entry, or another record at that place
		return rejected
	}
	return undecided
}

// Document returns a table for [Log.Merge] at other brokers.
func (l *Log) Document(name Table) []byte {
	origins := map[string]origin{}
	lacksAges := name == Topics && l.o.Tables.AgesLack() != nil // before the table, which is complete first
	l.mu.Lock()
	encode := l.tables[name].document()
	for key, from := range l.origins {
		if key.Table == name {
			origins[key.Name] = from
		}
	}
	l.mu.Unlock()
	return encode(extraMembers{Origins: origins, LacksAges: lacksAges, HasAges: name == Topics && !lacksAges})
}

// Merge takes over what is newer in the document of another broker, as far as the invariant allows.
func (l *Log) Merge(name Table, data []byte) (metadata.Merged, error) {
	t := l.tables[name]
	if t == nil && name == Users {
		return metadata.Merged{}, errNoUsers
	} else if t == nil { // a document of a later release
		return metadata.Merged{}, nil
	}
	merge, sender, err := t.parse(data)
	if err != nil {
		return metadata.Merged{}, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	isStale := false
	m := merge(func(entryName string, from origin, theirs func() entry, isNewer bool) bool {
		key := Key{name, entryName}
		if !isNewer {
			return l.origins[key] == from
		}
		v := l.judgeLocked(key, from)
		if v == undecided {
			l.deferred[key] = l.newOffer(key, theirs(), from)
		}
		isStale = isStale || v == rejected
		return v == accepted
	})
	// Slaves that join later get the newest document of a name, which must not be this one.
	m.Newer = m.Newer || isStale && l.isMaster()
	if name == Topics && l.compareAgesLocked(sender) {
		m.Changed, m.Newer = true, true
	}
	return m, nil
}

// takeOffersLocked decides on the deferred entries again, and reports whether a table has changed.
func (l *Log) takeOffersLocked() (changed bool) {
	taken := map[Key]entry{}
	maps.DeleteFunc(l.deferred, func(key Key, o offer) bool {
		v := l.judgeLocked(key, o.from)
		if v == accepted {
			taken[key] = o.entry
		}
		return v != undecided
	})
	return updateTables(l, taken, l.store.Now().UnixMilli(), func(_ Key, theirs, now entry) (entry, bool) {
		return theirs, theirs.Stamp > now.Stamp
	})
}

// sweep describes the last time that forgetOriginsLocked has examined the origins.
type sweep struct {
	oldest  int64 // physical offset at which the log began
	origins int   // that remained
}

// forgetOriginsLocked drops the origins of expired records and of forgotten deletions, and reports whether it has. Each
// change calls it, so it examines them only after segments have expired, or their number has doubled.
func (l *Log) forgetOriginsLocked() bool {
	oldest, _ := l.store.Bounds()
	before := len(l.origins)
	if oldest == l.swept.oldest && before <= 2*l.swept.origins {
		return false
	}
	maps.DeleteFunc(l.origins, func(key Key, from origin) bool {
		return from.End <= oldest || l.tables[key.Table].stamp(key.Name) == 0
	})
	l.swept = sweep{oldest, len(l.origins)}
	return len(l.origins) < before
}
