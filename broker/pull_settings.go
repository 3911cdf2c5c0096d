package broker

import (
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/broker/config"
	"github.com/warmlog/warmlog/internal/files/tables"
)

// checkSettings returns an error if the stored settings of its group or topic forbid a pull. Source:
// PullMessageProcessor.
func (p *pullRequest) checkSettings(group *tables.Group, topic *tables.Topic, topicExists bool) error {
	b, r := p.b, &p.Request
	switch {
	case !group.ConsumeEnable:
		return protocol.Refuse(remoting.NoPermission, "consuming is disabled for group %s", r.Group)
	case !topicExists:
		return protocol.Refuse(remoting.TopicNotExist, "topic %s does not exist", r.Topic)
	case topic.Perm&protocol.PermRead == 0:
		return protocol.Refuse(remoting.NoPermission, "reading is disabled for topic %s", r.Topic)
	case !b.tables.MayRead(r.Group, r.Topic):
		return protocol.Refuse(remoting.NoPermission, "reading topic %s is forbidden for group %s", r.Topic, r.Group)
	// mqadmin disables broadcasting by default, and RocketMQ still serves the pulls that have a subscription.
	case !group.ConsumeBroadcast && !p.hasSubscription && b.consumers.IsBroadcasting(r.Group):
		return protocol.Refuse(remoting.NoPermission,
			"broadcasting is disabled for group %s: allow it with mqadmin updateSubGroup -d true", r.Group)
	}
	return nil
}

// checkSettingsAgain returns an error if a pull was forbidden while it waited. It leaves deletions to the read.
func (p *pullRequest) checkSettingsAgain() error {
	if !p.b.permits(config.Read) {
		return p.b.notPermitted()
	}
	group, hasGroup := p.b.tables.Group(p.Request.Group)
	topic, hasTopic := p.b.tables.Topic(p.Request.Topic)
	if !hasGroup || !hasTopic {
		return nil
	}
	return p.checkSettings(&group, &topic, true)
}
