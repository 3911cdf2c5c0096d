package settings

import (
	"encoding/json"

	"github.com/warmlog/warmlog/replication"
)

// announcementDocument is the name of the document with the announcement. Running brokers expect this one.
const announcementDocument = "tombstones"

// announcement shows the slaves whether the master of an epoch records its users.
type announcement struct {
	Epoch int64 `json:"epoch"`
	// Admin is an empty text that is encrypted like the users, if the master has access control.
	Admin []byte `json:"admin,omitempty"`
}

// announced identifies the document with the announcement, and the epoch of this broker.
type announced struct{ version, epoch int64 }

func (l *Log) lastAnnounced() announced {
	d, _ := l.o.Replication.Document(announcementDocument)
	return announced{d.Version, l.o.Replication.Epoch()}
}

// announce sends the announcement unless that of the last call still holds. The document of an earlier master replaces
// it if the clock of that master was ahead.
func (l *Log) announce(last *announced) {
	now := l.lastAnnounced()
	if now == *last {
		return
	}
	a := announcement{Epoch: now.epoch}
	if l.users != nil {
		a.Admin = l.users.Seal(nil)
	}
	if l.isMaster() {
		data, _ := json.Marshal(a) // cannot fail
		l.o.Replication.SetDocument(replication.Document{Name: announcementDocument, Data: data})
	}
	*last = announced{l.lastAnnounced().version, now.epoch}
}

// MasterRecordsUsers reports whether the master of the present epoch writes records of users that this broker can
// read. One with another administrator does not.
func (l *Log) MasterRecordsUsers() bool {
	epoch, isReadable := l.readAnnouncement()
	return isReadable && epoch == l.o.Replication.Epoch()
}

// MasterOmitsUsers reports whether the master of this slave is known to write no such records. It is not just the
// opposite of MasterRecordsUsers, because a slave knows neither until the master's announcement has arrived.
func (l *Log) MasterOmitsUsers() bool {
	hasArrived := l.o.CopiesTables || l.parts.Replication.Outdated(announcementDocument) == nil
	_, isReadable := l.readAnnouncement()
	return hasArrived && !isReadable
}

// readAnnouncement returns the epoch of the last announcement, and whether this broker can read that master's users.
func (l *Log) readAnnouncement() (epoch int64, isReadable bool) {
	var a announcement
	d, ok := l.o.Replication.Document(announcementDocument)
	if !ok || l.users == nil || json.Unmarshal(d.Data, &a) != nil {
		return 0, false
	}
	_, err := l.users.Unseal(a.Admin)
	return a.Epoch, err == nil
}
