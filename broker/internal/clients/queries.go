package clients

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/topiclag"
)

// Subscription returns the filter of a group for a topic, and its version, a time of the client's clock.
func (c *Consumers) Subscription(group, topic string) (filter protocol.Expression, version int64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[group]
	if g == nil {
		return protocol.Expression{}, 0, false
	}
	s, ok := g.subscriptions[topic]
	return s.Expression(), s.SubVersion, ok
}

// Ignores reports whether a group has subscriptions, but none of this topic.
func (c *Consumers) Ignores(group, topic string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[group]
	if g == nil || len(g.subscriptions) == 0 {
		return false
	}
	_, subscribed := g.subscriptions[topic]
	return !subscribed
}

// GroupsReading returns the groups with a subscription of a topic, each with its ConsumeFromWhere. Groups that
// broadcast are omitted: their clients store progress themselves.
func (c *Consumers) GroupsReading(topic string) map[string]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := map[string]string{}
	for name := range c.byTopic[topic] {
		if g := c.groups[name]; g.messageModel != Broadcasting {
			all[name] = g.consumeFrom
		}
	}
	return all
}

// Reads reports whether a group is among those of GroupsReading.
func (c *Consumers) Reads(group, topic string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, subscribed := c.byTopic[topic][group]
	return subscribed && c.groups[group].messageModel != Broadcasting
}

// MemberIDs returns the sorted client ids of a group.
func (c *Consumers) MemberIDs(group string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Sorted(maps.Keys(c.membersLocked(group)))
}

// IsMember reports whether the client of a connection is a member of a group.
func (c *Consumers) IsMember(group string, conn *remoting.Conn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.membersLocked(group) {
		if m.Conn == conn {
			return true
		}
	}
	return false
}

// Conns returns the connections of a group by client id: that of one client, or all if client is empty.
func (c *Consumers) Conns(group, client string) map[string]*remoting.Conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := map[string]*remoting.Conn{}
	for id, m := range c.membersLocked(group) {
		if client == "" || client == id {
			all[id] = m.Conn
		}
	}
	return all
}

// GroupInfo is a copy of the state of a consumer group.
type GroupInfo struct {
	ConsumeType, MessageModel, ConsumeFromWhere string
	Subscriptions                               map[string]Subscription // by topic
	Members                                     []Client                // sorted by id
}

// Describe returns the state of a group. ok is false if it has no members.
func (c *Consumers) Describe(group string) (info GroupInfo, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[group]
	if g == nil {
		return info, false
	}
	info = GroupInfo{g.consumeType, g.messageModel, g.consumeFrom, maps.Clone(g.subscriptions), nil}
	for _, id := range slices.Sorted(maps.Keys(g.members)) {
		info.Members = append(info.Members, g.members[id].Client)
	}
	return info, true
}

// MemberKind describes the members that are counted together.
type MemberKind struct {
	Group       string
	Language    string
	Version     int32
	ConsumeType string // of the group
}

// CountMembers returns the number of members of each kind. In the order of their names, the groups after the first
// maxGroups share the name [topiclag.Others].
func (c *Consumers) CountMembers(maxGroups int) map[MemberKind]int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	counts := map[MemberKind]int64{}
	for i, name := range slices.Sorted(maps.Keys(c.groups)) {
		g := c.groups[name]
		if i >= maxGroups {
			name = topiclag.Others
		}
		for _, m := range g.members {
			counts[MemberKind{name, m.Language.String(), m.Version, g.consumeType}]++
		}
	}
	return counts
}

// EncodeMembers returns the client ids of all groups, for other brokers.
func (c *Consumers) EncodeMembers() []byte {
	c.mu.Lock()
	all := make([]membership, 0, len(c.groups))
	for _, ofConn := range c.byConn {
		all = slices.AppendSeq(all, maps.Keys(ofConn))
	}
	c.mu.Unlock() // requests do not wait for the encoding
	groups := map[string][]string{}
	for _, m := range all {
		groups[m.group] = append(groups[m.group], m.id)
	}
	for _, ids := range groups {
		slices.Sort(ids)
	}
	data, _ := json.Marshal(groups) // strings only
	return data
}

// DecodeMembers returns the client ids of one group from a result of EncodeMembers. It decodes no other group: after a
// start of the master, each consumer asks for its own.
func DecodeMembers(data []byte, group string) (ids []string, err error) {
	name, _ := json.Marshal(group)        // cannot fail
	for _, before := range []byte("{,") { // within a string, the quote of the name would follow a backslash
		if _, rest, found := bytes.Cut(data, slices.Concat([]byte{before}, name, []byte(":"))); found {
			err = json.NewDecoder(bytes.NewReader(rest)).Decode(&ids)
			break
		}
	}
	return ids, err
}
