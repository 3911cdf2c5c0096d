package settings

import (
	"encoding/json"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/replication"
)

// Replication gives each slave the tombstones of its master. Slaves of releases up to 0.5 take them from an
// announcement instead, which also shows whether the master records its users.

// tombstonesDocument is the name of the document with the announcement.
const tombstonesDocument = "tombstones"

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
		a.Admin = l.users.Seal(nil)
	}
	if l.isMaster() {
		data, _ := json.Marshal(a) // cannot fail
		l.o.Replication.SetDocument(replication.Document{Name: tombstonesDocument, Data: data})
	}
}

// announced returns the announcement of the present epoch. ok is false if there is none.
func (l *Log) announced() (a announcement, ok bool) {
	d, ok := l.o.Replication.Document(tombstonesDocument)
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
	_, err := l.users.Unseal(a.Admin)
	return err == nil
}

// comparison identifies an announcement and the tombstones of this broker.
type comparison struct {
	document, epoch int64
	tombstones      uint64
}

func (l *Log) present() comparison {
	d, _ := l.o.Replication.Document(tombstonesDocument)
	return comparison{d.Version, l.o.Replication.Epoch(), l.store.Ends().Deletions}
}
