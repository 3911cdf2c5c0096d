package broker

import (
	"fmt"
	"strings"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
)

// config handles GET_BROKER_CONFIG. The answer has the settings that RocketMQ has, too.
func (b *Broker) config(_ *remoting.Request, answer *remoting.Command) error {
	role, flush := "SLAVE", "ASYNC_FLUSH"
	if b.replication.IsMaster() {
		role = "ASYNC_MASTER"
		if b.o.Acks > 0 {
			role = "SYNC_MASTER"
		}
	}
	if b.o.Store.Durability == warmlog.Flushed {
		flush = "SYNC_FLUSH"
	}
	template, _ := b.tables.Topic(protocol.TemplateTopic)
	for _, setting := range [][2]any{
		{"brokerClusterName", b.o.Cluster}, {"brokerName", b.o.Name},
		{"brokerId", b.router.PublicID()}, {"brokerRole", role},
		{"brokerIP1", b.host.Addr()}, {"listenPort", b.host.Port()}, {"namesrvAddr", strings.Join(b.o.NameServers, ";")},
		{"storePathRootDir", b.o.Dir}, {"flushDiskType", flush}, {"slaveReadEnable", !b.o.NoSlaveRead},
		{"autoCreateTopicEnable", !b.o.NoAutoTopics}, {"defaultTopicQueueNums", template.WriteQueues},
		{"enablePropertyFilter", !b.o.NoSQLFilters},
	} {
		answer.Body = fmt.Appendf(answer.Body, "%v=%v\n", setting[0], setting[1])
	}
	return nil
}

// updateConfig handles UPDATE_BROKER_CONFIG. The only change that it supports is brokerId=0, which promotes a slave.
//
//	mqadmin updateBrokerConfig -b HOST:PORT -k brokerId -v 0
//	mqadmin updateBrokerConfig -b HOST:PORT -k brokerId -v 0,force
func (b *Broker) updateConfig(r *remoting.Request, answer *remoting.Command) error {
	value, force := strings.CutSuffix(strings.TrimSpace(string(r.Body)), ",force")
	if value != "brokerId=0" {
		return protocol.Refuse(remoting.NotSupported, "only brokerId=0 is supported, which promotes a slave")
	}
	err := b.Promote(b.ctx, force)
	answer.Remark = b.replication.Status().Loss
	return err
}
