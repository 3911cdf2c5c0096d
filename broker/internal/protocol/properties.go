package protocol

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/message"
)

// Properties that a broker sets or reads. Source: MessageConst.
const (
	PropRetryTopic = "RETRY_TOPIC"
	PropOrigin     = "ORIGIN_MESSAGE_ID"
	PropHalf       = "TRAN_MSG"
	PropCluster    = "CLUSTER"
	PropRegion     = "MSG_REGION"
	PropTraced     = "TRACE_ON"
	PropReplyTo    = "REPLY_TO_CLIENT"
)

// Properties of timer messages. Source: MessageConst.
const (
	PropDelaySeconds = "TIMER_DELAY_SEC"
	PropDelayMillis  = "TIMER_DELAY_MS"
	PropDeliverAt    = "TIMER_DELIVER_MS"
	PropTimerDelete  = "TIMER_DEL_UNIQKEY"
	// PropTimerDue is set by the broker. If a consumer sends such a message again, it is not delayed again.
	PropTimerDue = "TIMER_OUT_MS"
)

// ParseProperties parses the properties of a request: each is a name, \x01, a value, and \x02. Properties that only
// brokers may set are ignored. The result has room for them.
func ParseProperties(text string) []message.Property {
	list := make([]message.Property, 0, 8)
	for text != "" {
		var pair string
		pair, text, _ = strings.Cut(text, "\x02")
		if name, value, ok := strings.Cut(pair, "\x01"); ok && clientMaySet(name) {
			list = append(list, message.Property{Name: name, Value: value})
		}
	}
	return list
}

// WasStored reports whether the properties of a request are those of a message that a client has read from a broker.
func WasStored(text string) bool {
	return strings.HasPrefix(text, PropCluster+"\x01") || strings.Contains(text, "\x02"+PropCluster+"\x01")
}

func clientMaySet(property string) bool {
	switch property {
	case "", message.PropCRC, message.PropMultiQueueOffs, journal.PropSource, PropCluster, PropRegion, PropTraced:
		return false
	}
	return true
}

// Property returns the value of a property. If a name occurs twice, the last value counts.
func Property(list []message.Property, name string) string {
	for _, p := range slices.Backward(list) {
		if p.Name == name {
			return p.Value
		}
	}
	return ""
}

// WithoutProperties returns a copy of the list without the named properties.
func WithoutProperties(list []message.Property, names ...string) []message.Property {
	named := func(p message.Property) bool { return slices.Contains(names, p.Name) }
	return slices.DeleteFunc(slices.Clone(list), named)
}

// WithProperty returns a copy of the list with a changed or added property.
func WithProperty(list []message.Property, name, value string) []message.Property {
	return append(WithoutProperties(list, name), message.Property{Name: name, Value: value})
}

// MaxSameKey limits a search for the messages with one unique key. Producers can send a message several times.
const MaxSameKey = 1024

var (
	keyPrefix  [8]byte // random, different in each process
	keyCounter atomic.Uint32
)

func init() { _, _ = rand.Read(keyPrefix[:]) } // never fails

// EnsureUniqueKey appends a new unique key to the list, unless it contains one.
func EnsureUniqueKey(list []message.Property) []message.Property {
	if Property(list, message.PropUniqueKey) != "" {
		return list
	}
	return append(list, message.Property{Name: message.PropUniqueKey, Value: newUniqueKey()})
}

// newUniqueKey returns a key for a message without one. It has RocketMQ's format: 32 hexadecimal digits.
func newUniqueKey() string {
	b := binary.BigEndian.AppendUint32(keyPrefix[:8:8], uint32(time.Now().Unix()))
	b = binary.BigEndian.AppendUint32(b, keyCounter.Add(1))
	return strings.ToUpper(hex.EncodeToString(b))
}

// IntProperty returns a property of a record as a number, or -1 if it is missing or malformed.
func IntProperty(v *message.View, name string) int64 {
	n, err := strconv.ParseInt(string(v.Property(name)), 10, 64)
	if err != nil {
		return -1
	}
	return n
}
