package broker

import (
	"strings"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/broker/sql92"
	"github.com/warmlog/warmlog/message"
)

// maxSubscription limits the tags or conditions that each message is compared with.
const maxSubscription = 16 << 10 // bytes

// errNoSQL has RocketMQ's code and remark.
var errNoSQL = protocol.Refuse(remoting.SystemError, "The broker does not support consumer to filter message by SQL92")

// filter returns the filter of a subscription, or the answer that refuses it. kind is its expressionType. A nil filter
// accepts all messages. Tags are compared by their hashes, because clients compare them again.
func (b *Broker) filter(kind, text string) (getmessage.Filter, error) {
	switch {
	case len(text) > maxSubscription:
		return nil, protocol.Refuse(remoting.SubscriptionParseFailed, "the subscription has %d bytes, the limit is %d",
			len(text), maxSubscription)
	case kind == protocol.BySQL && b.o.NoSQLFilters:
		return nil, errNoSQL
	case kind == protocol.BySQL:
		f, err := sql92.Parse(text)
		if err != nil {
			return nil, protocol.Refuse(remoting.SubscriptionParseFailed, "invalid SQL92 subscription: %v", err)
		}
		return f, nil
	case kind != "" && kind != protocol.ByTags:
		return nil, protocol.Refuse(remoting.SubscriptionParseFailed, "expressionType is %.20q, must be TAG or SQL92",
			kind)
	case text != "" && len(text)%2 == 0 && strings.Trim(text, "|") == "":
		return nil, protocol.Refuse(remoting.SubscriptionParseFailed, "subscription %.20q has no tags", text)
	}
	return getmessage.NewTagFilter(text, false), nil
}

// chargeFilter adds an SQL92 filter to the memory of its request, because it can be 100 times the size of its text. After
// an error the connection has ended.
func chargeFilter(t remoting.Ticket, f getmessage.Filter) error {
	if sized, ok := f.(interface{ Bytes() int }); ok {
		return t.AddMemory(sized.Bytes())
	}
	return nil
}

// headerFilter returns the filter of a pull that has a subscription. RocketMQ's Go client sends the type TAG also with SQL92.
// Read as a tag, the condition would match nothing, and the client would commit past all messages.
func (p *pullRequest) headerFilter(e protocol.Expression, language remoting.Language) (getmessage.Filter, error) {
	if language != remoting.Go || !e.IsTags() || !mayBeSQL(e.Text) {
		return p.b.filter(e.Kind, e.Text)
	}
	if known, _, _ := p.b.consumers.Subscription(p.Request.Group, p.Request.Topic); known.Text == e.Text {
		return p.b.filter(known.Kind, known.Text)
	}
	condition, err := p.b.filter(protocol.BySQL, e.Text)
	if err != nil {
		return nil, nil // all messages, until a heartbeat has the type
	}
	return conditionOrTags{condition.(*sql92.Filter), getmessage.NewTagFilter(e.Text, true)}, nil
}

// mayBeSQL reports whether a text has a comparison, a string, or several words that are not a list of tags.
func mayBeSQL(text string) bool {
	return strings.ContainsAny(text, "=<>'") || strings.ContainsAny(text, " \t\r\n") && !strings.Contains(text, "||")
}

// conditionOrTags is the filter of an expression of unknown type. If it means tags, the client drops the other messages.
type conditionOrTags struct {
	*sql92.Filter
	tags getmessage.Filter
}

func (f conditionOrTags) MatchRecord(code int64, v *message.View) bool {
	return f.Filter.MatchRecord(code, v) || f.tags.MatchRecord(code, v)
}

// groupFilter returns the filter from the heartbeats of a pull's group. version is that of the client's subscription.
func (p *pullRequest) groupFilter(version int64, sql bool) (getmessage.Filter, error) {
	known, knownVersion, ok := p.b.consumers.Subscription(p.Request.Group, p.Request.Topic)
	switch {
	case ok && knownVersion >= version:
		p.groupSubscription = &known
		return p.b.filter(known.Kind, known.Text)
	case !ok && !p.b.cluster.LacksHeartbeats(p.Request.Group):
		return nil, protocol.Refuse(remoting.SubscriptionNotExist, "group %s has no subscription of topic %s",
			p.Request.Group, p.Request.Topic)
	case sql:
		return nil, protocol.Refuse(remoting.SubscriptionNotLatest,
			"the subscription of group %s is unknown until the next heartbeat", p.Request.Group)
	}
	// The next heartbeat may follow 30 s later. Until then send all messages: clients filter by tags, too.
	return nil, nil
}

// attributeFilter marks groups whose Go clients have subscribed with SQL92, which their pulls do not show. Without the mark, a
// broker that has restarted would send them all messages until their next heartbeat.
const attributeFilter = "warmlog.filter"
