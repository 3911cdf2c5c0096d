package broker

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule/journal"
)

// parseProperties parses the properties of a request: each is a name, \x01, a value, and \x02. Properties that only
// brokers may set are ignored. The result has room for them.
func parseProperties(text string) []message.Property {
	list := make([]message.Property, 0, 8)
	for text != "" {
		var pair string
		pair, text, _ = strings.Cut(text, "\x02")
		if name, value, ok := strings.Cut(pair, "\x01"); ok {
			switch name {
			case "", message.PropCRC, message.PropMultiQueueOffs, journal.PropSource, propCluster, propRegion, propTraced:
			default:
				list = append(list, message.Property{Name: name, Value: value})
			}
		}
	}
	return list
}

// property returns the value of a property. If a name occurs twice, the last value counts.
func property(list []message.Property, name string) string {
	for _, p := range slices.Backward(list) {
		if p.Name == name {
			return p.Value
		}
	}
	return ""
}

// withoutProperties returns a copy of the list without the named properties.
func withoutProperties(list []message.Property, names ...string) []message.Property {
	return slices.DeleteFunc(slices.Clone(list), func(p message.Property) bool { return slices.Contains(names, p.Name) })
}

// withProperty returns a copy of the list with a changed or added property.
func withProperty(list []message.Property, name, value string) []message.Property {
	return append(withoutProperties(list, name), message.Property{Name: name, Value: value})
}

var (
	keyPrefix  [8]byte // random, different in each process
	keyCounter atomic.Uint32
)

func init() { _, _ = rand.Read(keyPrefix[:]) } // never fails

// newUniqueKey returns a key for a message without one. It has RocketMQ's format: 32 hexadecimal digits.
func newUniqueKey() string {
	b := binary.BigEndian.AppendUint32(keyPrefix[:8:8], uint32(time.Now().Unix()))
	return strings.ToUpper(hex.EncodeToString(binary.BigEndian.AppendUint32(b, keyCounter.Add(1))))
}

// intProperty returns a property of a record as a number, or -1 if it is missing or malformed.
func intProperty(v *message.View, name string) int64 {
	n, err := strconv.ParseInt(string(v.Property(name)), 10, 64)
	if err != nil {
		return -1
	}
	return n
}
