package broker

import (
	"strings"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/getmessage"
)

// maxSubscription limits the tags or conditions that each message is compared with.
const maxSubscription = 16 << 10 // bytes

// filter returns the filter of a subscription, or the answer that refuses it. kind is its expressionType. A nil filter
// accepts all messages. Tags are compared by their hashes, because clients compare them again.
func (b *Broker) filter(kind, text string) (getmessage.Filter, error) {
	switch {
	case len(text) > maxSubscription:
		return nil, refuse(remoting.SubscriptionParseFailed, "the subscription has %d bytes, the limit is %d", len(text), maxSubscription)
	case kind != "" && kind != "TAG":
		return nil, refuse(remoting.SystemError, "the broker does not support consumer to filter message by %.20s", kind)
	case text != "" && len(text)%2 == 0 && strings.Trim(text, "|") == "":
		return nil, refuse(remoting.SubscriptionParseFailed, "subscription %.20q has no tags", text)
	}
	return getmessage.NewTagFilter(text, false), nil
}
