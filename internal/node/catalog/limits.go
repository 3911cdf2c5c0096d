package catalog

import (
	"bytes"
	"encoding/json"
	"math"
	"time"

	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/trim"
)

// Forever is the age of a topic whose messages do not expire.
const Forever time.Duration = math.MaxInt64

// Limits are the limits of each queue of a topic: see node.Topic.
type Limits struct {
	MaxAge      time.Duration `json:"maxAge,omitempty"` // 0: that of the store
	MaxMessages int64         `json:"maxMessages,omitempty"`
	MaxBytes    int64         `json:"maxBytes,omitempty"`
}

// own is what an entry has besides the members of RocketMQ. Each entry that a [Catalog] has written has it. Brokers
// keep it, and RocketMQ drops it.
type own struct {
	Limits
	Metadata []byte `json:"metadata,omitempty"`
	// Queues is the number of queues that a user has set at a node, or 0 if none has. An entry may lack it.
	Queues *int32 `json:"queues,omitempty"`
}

// boundOf returns the number of queues that binds the producers of an entry with this part, or 0. It is 0 once a broker
// has changed the number, because a program that has appended to any queue of a broker's store must keep working.
func (o *own) boundOf(topic *tables.Topic) int32 {
	if queues := max(topic.WriteQueues, 1); o.Queues == nil || *o.Queues == queues {
		return queues
	}
	return 0
}

const ownMember = "warmlog"

// ownOf returns that part of an entry. A limit that an edit has made invalid counts as none.
func ownOf(topic *tables.Topic) (o own, ok bool) {
	var members struct {
		Own *own `json:"warmlog"`
	}
	mayHaveIt := bytes.Contains(topic.Rest, []byte(`"`+ownMember+`"`))
	if !mayHaveIt || json.Unmarshal(topic.Rest, &members) != nil || members.Own == nil {
		return own{}, false
	}
	o = *members.Own
	if o.MaxAge != 0 && o.MaxAge < time.Millisecond {
		o.MaxAge = Forever
	}
	o.MaxMessages, o.MaxBytes = max(o.MaxMessages, 0), max(o.MaxBytes, 0)
	return o, true
}

// rule is what an entry means for the store.
type rule struct {
	Limits
	queues    int32 // appends to higher ones are refused; 0: no limit
	isWatched bool
}

// ruleOf returns the rule of an entry. Only an entry of a [Catalog] limits the queues.
func ruleOf(name string, topic *tables.Topic, ageOf AgeFunc) (r rule) {
	if o, ok := ownOf(topic); ok && trim.IsQueueName(name, 0) && !trim.IsSystemTopic(name) {
		r = rule{o.Limits, o.boundOf(topic), o.Limits != Limits{}}
	}
	if ageOf != nil {
		age, hasHadOne := ageOf(name, topic)
		if r.isWatched = r.isWatched || hasHadOne; age != 0 {
			r.MaxAge = age
		}
	}
	return r
}
