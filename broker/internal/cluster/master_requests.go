package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication"
)

// ErrNoMaster is the result of a request for the master that was not sent.
var ErrNoMaster = errors.New("this broker is a slave, and cannot reach its master")

const (
	// passedOnField marks a request that a slave has passed on. No broker passes it on again. Its value names the
	// client of the slave.
	passedOnField = "warmlogPassedOn"
	// masterSearch limits the wait of a slave that has not connected to its master yet.
	masterSearch = time.Second
	// masterTimeout is longer than the master waits for its slaves.
	masterTimeout = 10 * time.Second
	// visibleTimeout limits the wait of a slave for a change that its master has confirmed.
	visibleTimeout = time.Second
)

func isPassedOn(r *remoting.Request) bool {
	_, ok := r.Fields.Get(passedOnField)
	return ok
}

// PassedOnFor returns the client for which a slave has passed a request on, or "". It is a claim of the sender, and so
// only for the log.
func PassedOnFor(r *remoting.Request) string {
	client, _ := r.Fields.Get(passedOnField)
	return client
}

// hasPassword reports whether the body of a request is encrypted when it is passed on. Brokers use TLS among each
// other only where it is required, although the client may have.
func hasPassword(r *remoting.Request) bool {
	return r.Code == remoting.CreateUser || r.Code == remoting.UpdateUser
}

// BodyOf returns the body of a request as the client has sent it.
func (c *Cluster) BodyOf(r *remoting.Request) ([]byte, error) {
	if !isPassedOn(r) || !hasPassword(r) || c.o.Users == nil {
		return r.Body, nil
	}
	return (*metadata.Users[acl.User])(c.o.Users).Unseal(r.Body)
}

// AskMaster sends an authorized request to the master, as the administrator, and returns the master's refusal. It fails
// with [ErrNoMaster] if the master is unknown or unreachable.
func (c *Cluster) AskMaster(r *remoting.Request) error {
	if isPassedOn(r) {
		return ErrNoMaster
	}
	ctx, cancel := context.WithTimeout(c.ctx, masterTimeout)
	defer cancel()
	conn, err := c.dialMaster(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	request := &remoting.Command{Code: r.Code, Version: remoting.Version, Fields: slices.Clone(r.Fields), Body: r.Body}
	client := r.Conn().RemoteAddr().String()
	if c.o.Users != nil {
		client = r.AccessKey() + " at " + client
	}
	request.Fields.Set(passedOnField, client)
	if hasPassword(r) {
		request.Body = (*metadata.Users[acl.User])(c.o.Users).Seal(r.Body)
	}
	answer, err := conn.Call(ctx, request)
	if err != nil {
		return fmt.Errorf("the master may or may not have made the change: %w", err)
	}
	if answer.Code != remoting.Success {
		return protocol.Refusal{Code: answer.Code, Remark: answer.Remark}
	}
	c.awaitConfirmed()
	return nil
}

func (c *Cluster) dialMaster(ctx context.Context) (*remoting.Conn, error) {
	address := c.findMaster(ctx)
	if address == "" {
		return nil, ErrNoMaster
	}
	conn, err := c.dial(ctx, address)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoMaster, err)
	}
	return conn, nil
}

// findMaster returns the master's address for clients, or "". The name servers have it if replication does not: with
// RocketMQ's protocol, or while this slave is not connected.
func (c *Cluster) findMaster(ctx context.Context) (registered string) {
	search, cancel := context.WithTimeout(ctx, masterSearch)
	defer cancel()
	for pause := time.Duration(0); wake.Pause(search, pause); pause = connectionCheck / 10 {
		if address := c.router.Master().ClientAddress; address != "" && c.router.Follows() {
			return address
		}
		if master := c.master.Load(); master != nil {
			registered = master.MasterAddress
		}
		if registered != "" && c.o.Protocol == replication.RocketMQ {
			break
		}
	}
	return registered
}

// awaitConfirmed waits shortly until this slave has applied the records that it has, so that the client finds its
// change here, too.
func (c *Cluster) awaitConfirmed() {
	ctx, cancel := context.WithTimeout(c.ctx, visibleTimeout)
	defer cancel()
	log := parts.Of(c.node.Store())
	written := log.Ends().Written
	_ = log.Await(ctx, func() bool { return log.Ends().Visible >= written }) // the change is made in any case
	c.settings.CatchUp(c.ctx)
}
