package cluster

import (
	"errors"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/internal/settings"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/routing"
)

func (c *Cluster) openSettings(states *statelog.Log) *settings.Log {
	return settings.Open(c.ctx, settings.Options{
		Store: c.node.Store(), Replication: c.replication, Tables: c.o.Tables, Users: c.o.Users,
		States: states, Offsets: c.offsets, Logger: c.o.Logger,

		ExpectsReplicas: c.o.ExpectsReplicas, WaitsForSlaves: c.o.WaitsForSlaves,
		CopiesTables: c.copiesTables(),

		Purge: c.o.Purge, SubmitDeletion: c.o.SubmitDeletion,
		Changed: c.settingsChanged, Save: c.saveSettings, TakenBack: c.settingsTakenBack,
	})
}

// copiesTables reports whether the broker, as a slave, gets its tables by RocketMQ's requests.
func (c *Cluster) copiesTables() bool {
	return c.o.ID != routing.MasterID && c.o.Protocol == replication.RocketMQ
}

// AgesDoubt returns why the ages of topics may be outdated, or nil.
func (c *Cluster) AgesDoubt() error {
	if uncopied := c.topicsUncopied.Load(); uncopied != nil && !c.replication.IsMaster() {
		return *uncopied
	}
	return c.settings.AgesDoubt(c.ctx)
}

// Settings returns the history of topics, groups and users in the log.
func (c *Cluster) Settings() *settings.Log { return c.settings }

func (c *Cluster) settingsChanged(share bool) {
	c.saving.Request()
	c.names.UpdateTopics()
	if share {
		c.o.Tables.MarkUnsent()
		c.Share()
	}
}

// saveSettings makes the changes of topics, groups and users durable.
func (c *Cluster) saveSettings() error {
	err := c.o.Tables.Commit()
	if c.o.Users != nil {
		err = errors.Join(err, c.o.Users.Save())
	}
	return err
}

// settingsTakenBack replaces the files and the documents, before the new master can receive the old ones. The node has
// the lock of the store until the truncation has ended.
func (c *Cluster) settingsTakenBack() error {
	c.names.Update()
	c.shareUsers()
	c.sending.Lock()
	c.sendConfigsLocked()
	c.sending.Unlock()
	c.node.ShareOffsets()
	return errors.Join(c.saveSettings(), c.offsets.Save())
}

// ChangeUser performs a request that changes a user as [acl.Table.Change] does. A slave passes it on to its master.
//
// A slave changes its own table instead if its master does not record its users. It also does so while it has no
// master, so that an operator can still lock a user out. The newest change of a user wins when the master returns. But
// if messages wait for slaves, a slave without a master refuses the change, because it could not be confirmed. So does
// one that does not know yet whether its master records its users.
func (c *Cluster) ChangeUser(r *remoting.Request, name string, change func(*acl.User) (*acl.User, error)) error {
	if !c.replication.IsMaster() && c.router.Follows() && c.settings.MasterRecordsUsers() {
		if err := c.AskMaster(r); !errors.Is(err, ErrNoMaster) {
			return err
		}
	}
	c.changingUsers.Lock()
	defer c.changingUsers.Unlock()
	var err error
	switch {
	case c.ctx.Err() != nil:
		return warmlog.ErrClosed
	case c.replication.IsMaster():
		err = c.settings.ChangeUser(c.ctx, name, change)
	case isPassedOn(r), c.o.WaitsForSlaves() && (!c.router.Follows() || !c.settings.MasterOmitsUsers()):
		return protocol.Refuse(remoting.ServiceNotAvailable, "nothing was changed: %v", ErrNoMaster)
	default:
		err = c.o.Users.Change(name, change)
	}
	if err != nil {
		return err
	}
	c.shareUsers()
	return c.o.Users.Save()
}
