package work

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/headers"
	"github.com/warmlog/warmlog/message"
)

// PropTruncated is "true" in a message whose other properties [Fit] has shortened.
const PropTruncated = "PROPERTIES_TRUNCATED"

const (
	propRetryTopic = "RETRY_TOPIC"
	propRealTopic  = "REAL_TOPIC"

	retryPrefix      = "%RETRY%"
	deadLetterPrefix = "%DLQ%"
)

// informative lists the properties of brokers and clients on which no delivery depends, the least useful one first.
// Source: MessageConst.
var informative = [...]string{
	message.PropCRC, "MIN_OFFSET", "MAX_OFFSET", "CONSUME_START_TIME",
	"WAIT", "__transactionId__", "TRACE_ON", "MSG_REGION", "CLUSTER", "TIMER_ENQUEUE_MS", "ORIGIN_MESSAGE_ID",
}

// PropertyBytes returns the size of the encoded properties of a message, with its headers.
func PropertyBytes(m *message.Message) (n int) {
	m = withHeadersAsProperty(m)
	if m.Keys != "" {
		n += sizeOf(message.Property{Name: message.PropKeys, Value: m.Keys})
	}
	if m.Tags != "" {
		n += sizeOf(message.Property{Name: message.PropTags, Value: m.Tags})
	}
	if m.UniqueKey != "" {
		n += sizeOf(message.Property{Name: message.PropUniqueKey, Value: m.UniqueKey})
	}
	for _, p := range m.Properties {
		n += sizeOf(p)
	}
	return n
}

// withHeadersAsProperty returns a message with the same record, and without the field Headers.
func withHeadersAsProperty(m *message.Message) *message.Message {
	if len(m.Headers) == 0 {
		return m
	}
	plain := *m
	isReplaced := func(p message.Property) bool { return p.Name == headers.Property }
	encoded := message.Property{Name: headers.Property, Value: string(headers.Append(nil, m.Headers))}
	plain.Headers, plain.Properties = nil, append(slices.DeleteFunc(slices.Clone(m.Properties), isReplaced), encoded)
	return &plain
}

func sizeOf(p message.Property) int { return len(p.Name) + len(p.Value) + 2 }

// Fit returns an accepted message with properties that a record can hold. withCRC is that of [message.AppendRecord].
//
// The properties of a producer may leave no room for those of a copy. Refusing that would lose the message, or block
// its queue. So the copy loses informative properties until it fits. As a last resort its largest properties are
// shortened, and it gets [PropTruncated].
func Fit(m *message.Message, withCRC bool) *message.Message {
	fitted, excess := dropInformative(m, withCRC)
	if excess > 0 {
		truncate(fitted, excess)
	}
	return fitted
}

// FitAccepted is [Fit] for a record of the log, and reports whether that gets its checksum. It gets none if that would
// take the place of bytes of the producer: a message that was stored without a checksum can fill the properties.
func FitAccepted(m *message.Message) (_ *message.Message, withCRC bool) {
	fitted, excess := dropInformative(m, true)
	if excess <= 0 {
		return fitted, true
	}
	withCRC = excess > framing.PropCRCSize // it is shortened anyway
	return Fit(m, withCRC), withCRC
}

// StaysWhole reports whether [Fit] shortens no property of a message.
func StaysWhole(m *message.Message, withCRC bool) bool {
	_, excess := dropInformative(m, withCRC)
	return excess <= 0
}

// dropInformative returns a message that fits, or else a copy without informative properties and its excess of bytes.
func dropInformative(m *message.Message, withCRC bool) (_ *message.Message, excess int) {
	m = withHeadersAsProperty(m)
	excess = PropertyBytes(m) - message.MaxProperties
	if withCRC {
		excess += framing.PropCRCSize
	}
	if excess <= 0 {
		return m, excess
	}
	fitted := *m
	fitted.Properties = slices.Clone(m.Properties)
	for _, name := range informative {
		excess = drop(&fitted, name, excess)
	}
	if !isRetry(m) {
		excess = drop(&fitted, propRetryTopic, excess)
	}
	return &fitted, excess
}

// drop removes a property while there is an excess of bytes, and returns the remaining one.
func drop(m *message.Message, name string, excess int) int {
	m.Properties = slices.DeleteFunc(m.Properties, func(p message.Property) bool {
		if excess <= 0 || p.Name != name {
			return false
		}
		excess -= sizeOf(p)
		return true
	})
	return excess
}

// isRetry reports whether a message is bound for a retry topic, from which consumers restore its topic.
func isRetry(m *message.Message) bool {
	return strings.HasPrefix(m.Topic, retryPrefix) || slices.ContainsFunc(m.Properties, func(p message.Property) bool {
		return p.Name == propRealTopic && strings.HasPrefix(p.Value, retryPrefix)
	})
}

// steering lists the properties that decide where, when and how often a message is delivered. All are short.
var steering = []string{
	propRealTopic, "REAL_QID", propRetryTopic, message.PropDelay, "DELAYED_FROM", "HALF_COPY_OF", "TIMER_OUT_MS",
	"TRAN_MSG", "PGROUP", "TRANSACTION_CHECK_TIMES", message.PropTags, message.PropUniqueKey,
}

// maxSteering is the size of the largest value that such a property needs.
const maxSteering = message.MaxTopic

// truncate removes an excess of bytes from the largest properties, and marks the message.
func truncate(m *message.Message, excess int) {
	mark := message.Property{Name: PropTruncated, Value: "true"}
	excess = drop(m, mark.Name, excess+sizeOf(mark))
	for excess > 0 {
		i := largest(m.Properties)
		if i < 0 {
			break
		}
		p := &m.Properties[i]
		keep := len(p.Value) - excess
		for keep > 0 && !utf8.RuneStart(p.Value[keep]) {
			keep--
		}
		if keep > 0 {
			p.Value = p.Value[:keep]
			break
		}
		excess -= sizeOf(*p)
		m.Properties = slices.Delete(m.Properties, i, i+1)
	}
	m.Properties = append(m.Properties, mark)
}

// largest returns the index of the largest property that may be shortened, or -1.
func largest(all []message.Property) int {
	found := -1
	for i, p := range all {
		isLarger := found < 0 || sizeOf(p) > sizeOf(all[found])
		if isLarger && (len(p.Value) > maxSteering || !slices.Contains(steering, p.Name)) {
			found = i
		}
	}
	return found
}

// PropNotice is the property of a [Notice].
const PropNotice = "DEAD_LETTER_OF"

// Notice returns the dead letter for a message of which no valid copy exists. It has an empty body, and the place of
// the message in the property DEAD_LETTER_OF.
func Notice(deadTopic, topic string, queue int32, offset int64) *message.Message {
	place := message.Property{Name: PropNotice, Value: fmt.Sprintf("%q/%d/%d", topic, queue, offset)}
	return &message.Message{Topic: deadTopic, Properties: []message.Property{place}}
}
