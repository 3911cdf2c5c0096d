package settings

import (
	"encoding/json"
	"errors"
	"iter"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/replication"
)

// With KeepUnread, a group can keep the log of a slave until its disk is full. That slave cannot store the record which
// deletes the group or its topic, and a master that waits for the slave cannot even append it. So a full slave keeps no
// messages for a deletion that it knows of by a document: one that was requested, or that its log has not reached.
//
// No table changes by that. If the deletion never happens, the master still has the messages.

// requestsDocument is the name of the document with the requests.
const requestsDocument = "deletions"

const (
	// requestedFor is how long a deletion that has failed is announced.
	requestedFor = time.Minute
	maxRequests  = 256
)

// requests are the deletions that a master was asked for, and has not completed.
type requests struct {
	Epoch int64 `json:"epoch"`
	Keys  []Key `json:"keys"`
}

// announceRequest announces a deletion, or withdraws it.
func (l *Log) announceRequest(key Key, isOpen bool) {
	l.announcing.Lock()
	defer l.announcing.Unlock()
	delete(l.requested, key)
	if isOpen && len(l.requested) < maxRequests {
		l.requested[key] = time.Now()
	}
	l.shareRequestsLocked()
}

// expireRequests withdraws the deletions that were not repeated.
func (l *Log) expireRequests() {
	l.announcing.Lock()
	defer l.announcing.Unlock()
	before := len(l.requested)
	maps.DeleteFunc(l.requested, func(_ Key, at time.Time) bool { return time.Since(at) > requestedFor })
	if len(l.requested) < before {
		l.shareRequestsLocked()
	}
}

func (l *Log) shareRequestsLocked() {
	data, _ := json.Marshal(requests{l.o.Replication.Epoch(), slices.Collect(maps.Keys(l.requested))}) // cannot fail
	l.o.Replication.SetDocument(replication.Document{Name: requestsDocument, Data: data})
}

// comingDeletions returns the topics and groups whose deletion this slave knows of by documents only.
func (l *Log) comingDeletions() []Key {
	var r requests
	d, _ := l.o.Replication.Document(requestsDocument)
	if json.Unmarshal(d.Data, &r) != nil || r.Epoch != l.o.Replication.Epoch() {
		r.Keys = nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, o := range l.deferred {
		if o.Value == nil {
			r.Keys = append(r.Keys, key)
		}
	}
	return r.Keys
}

// Readers returns the readers of a queue for retention: see [warmlog.Retention]. At a full slave, those that are about
// to be deleted have read everything. known may be nil.
func (l *Log) Readers(topic string, known iter.Seq2[string, int64]) iter.Seq2[string, int64] {
	if l.isMaster() || protocol.IsInternalTopic(topic) || !errors.Is(l.parts.Writable(), warmlog.ErrNoSpace) {
		return known
	}
	groups := map[string]int64{}
	if known != nil {
		maps.Insert(groups, known)
	}
	for _, key := range l.comingDeletions() {
		if key.Table == Groups {
			groups[key.Name] = math.MaxInt64 // also if only the journal has its position
		} else if key == (Key{Topics, topic}) {
			for group := range groups {
				groups[group] = math.MaxInt64
			}
		}
	}
	return maps.All(groups)
}
