package settings

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication"
)

// A truncation moves the tombstones of an abandoned epoch back to the end of the log, where they still hide older
// messages. So each master announces the tombstones with which its epoch began, and slaves adopt them.

// TombstonesDocument is the name of the document with the announcement.
const TombstonesDocument = "tombstones"

// announcement has all tombstones of a master between two physical offsets, including both.
type announcement struct {
	Epoch int64              `json:"epoch"`
	From  int64              `json:"from"`
	To    int64              `json:"to"`
	List  []warmlog.Deletion `json:"list"` // also the later ones, which replace earlier ones of their queues
	// Admin is an empty text that is encrypted like the users, if the master has access control.
	Admin []byte `json:"admin,omitempty"`
}

func (l *Log) announceTombstones() {
	a := announcement{Epoch: l.o.Replication.Epoch(), To: l.o.Replication.AcceptedFrom(), List: l.store.Deletions()}
	a.From, _ = l.store.Bounds() // after the list, whose tombstones expire with the log
	if l.users != nil {
		a.Admin = l.users.Cipher.Seal(nil, nil, nil, nil)
	}
	if l.isMaster() {
		data, _ := json.Marshal(a) // cannot fail
		l.o.Replication.SetDocument(replication.Document{Name: TombstonesDocument, Data: data})
	}
}

// announced returns the announcement of the present epoch. ok is false if there is none.
func (l *Log) announced() (a announcement, ok bool) {
	d, ok := l.o.Replication.Document(TombstonesDocument)
	ok = ok && json.Unmarshal(d.Data, &a) == nil
	return a, ok && a.Epoch == l.o.Replication.Epoch()
}

// MasterRecordsUsers reports whether the master of the present epoch writes records of users that this broker can
// read. One of an earlier release or with another administrator does not.
func (l *Log) MasterRecordsUsers() bool {
	a, ok := l.announced()
	if !ok || l.users == nil {
		return false
	}
	_, err := l.users.Cipher.Open(nil, nil, a.Admin, nil)
	return err == nil
}

// AdoptTombstones makes a slave hide the same messages as its master. If the two differ, it reads its whole log.
func (l *Log) AdoptTombstones(ctx context.Context) {
	l.adopting.Lock()
	defer l.adopting.Unlock()
	inputs := l.present()
	if inputs == l.adopted || l.o.Replication.IsMaster() {
		return
	}
	var different []warmlog.Deletion
	if a, ok := l.announced(); ok {
		ends := l.store.Ends()
		if ends.Written == ends.Min { // the log of the master may begin anywhere
			return
		}
		different = a.corrections(l.store.Deletions(), ends.Min, ends.Written)
	}
	if len(different) > 0 {
		err := parts.Of(l.o.Store).ReplaceTombstones(ctx, different)
		if errors.Is(err, warmlog.ErrBeyond) || ctx.Err() != nil {
			return
		}
		if err != nil {
			l.o.Logger.Error("this slave hides other messages than its master until it is restarted", "error", err)
		} else {
			l.o.Logger.Warn("deletions of queues differed from those of the master", "queues", len(different))
			l.o.Rebuilt()
		}
	}
	l.adopted = inputs
}

// comparison identifies an announcement and the tombstones of this broker.
type comparison struct {
	document, epoch int64
	tombstones      uint64
}

func (l *Log) present() comparison {
	d, _ := l.o.Replication.Document(TombstonesDocument)
	return comparison{d.Version, l.o.Replication.Epoch(), l.store.Ends().Deletions}
}

// corrections returns the tombstones that a slave must have instead of its own, with position 0 for none. oldest and
// end are the bounds of its log.
func (a *announcement) corrections(own []warmlog.Deletion, oldest, end int64) (list []warmlog.Deletion) {
	type pair struct{ own, theirs int64 }
	positions := map[consumequeue.Named]pair{}
	for _, one := range own {
		positions[consumequeue.Named{Topic: one.Topic, ID: one.QueueID}] = pair{own: one.Position}
	}
	for _, one := range a.List {
		q := consumequeue.Named{Topic: one.Topic, ID: one.QueueID}
		positions[q] = pair{positions[q].own, one.Position}
	}
	// Tombstones at or below this offset hide no message that both logs have.
	common := max(a.From, oldest)
	for q, p := range positions {
		// Later tombstones travel with the log.
		if highest := max(p.own, p.theirs); p.own == p.theirs || highest <= common || highest > a.To {
			continue
		}
		if p.theirs > p.own && p.theirs >= end {
			continue
		}
		if p.theirs < a.From && oldest < a.From { // the master may have dropped an earlier tombstone
			p.theirs = a.From
		}
		list = append(list, warmlog.Deletion{Topic: q.Topic, QueueID: q.ID, Position: p.theirs})
	}
	return list
}
