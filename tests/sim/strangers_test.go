//go:build linux

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/peers"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// drillReusedAddress founds another group with the same secret, which gets the address of a stopped node. It has the
// rule "groups-apart": the new group takes messages, and neither group gets one of the other.
func drillReusedAddress(r *run, _, slave *machine) {
	r.restartAs(true, func() {})
	r.awaitCopies()
	slave.stop()
	var list []string
	var others []*process
	for i, ip := range []netip.Addr{slave.ip, outsiderIP, outsiderIP.Next()} {
		m := &machine{r: r, name: fmt.Sprint("stranger", i), ip: ip}
		m.disk = newDisk(filepath.Join(os.TempDir(), m.name), false)
		list, others = append(list, m.address()), append(others, &process{machine: m, network: r.tap(ip)})
	}
	for _, p := range others {
		r.note("%s starts at %s", p.name, p.ip)
		check(p.openStranger(list))
		time.Sleep(r.upTo(5 * time.Second))
	}
	for _, p := range others {
		if err := p.checkApart(); err != nil {
			r.abort("groups-apart", "%s: %v", p.name, err)
		}
	}
	for _, p := range others {
		check(errors.Join(p.Close(), p.member.Close(), unix.Unmount(p.root, 0), os.Remove(p.root)))
	}
	slave.start()
	r.awaitCopies()
	for _, p := range r.running() {
		if _, _, err := p.Store().QueueBounds(p.ctx, strangeTopic, 0); !errors.Is(err, warmlog.ErrUnknownQueue) {
			r.abort("groups-apart", "%s knows the topic of the other group: %v", p.name, err)
		}
	}
	r.restartAs(false, func() {})
	r.awaitCopies()
}

// strangeTopic is the only topic of the other group.
const strangeTopic = "strange"

// openStranger opens a node of the other group, as package cluster does.
func (p *process) openStranger(list []string) (err error) {
	o := node.Options{ClientAddress: p.name, Store: p.storeOptions(), Logger: p.logger(), Forward: true}
	o.Replication.Network, o.Replication.Secret = p.network, []byte(sharedSecret)
	p.dateFiles()
	p.member, err = peers.Open(p.dir, peers.List{Self: p.address(), All: list}, &o.Replication, 0, o.Logger)
	if err == nil {
		p.Node, err = node.Open(p.r.ctx, p.dir, o)
	}
	return err
}

// checkApart appends a message at a node of the other group, and returns an error if that node has further topics.
func (p *process) checkApart() error {
	ctx, cancel := context.WithTimeout(p.r.ctx, goalLimit)
	defer cancel()
	_, err := p.Append(ctx, &message.Message{Topic: strangeTopic, Body: []byte(p.name)})
	if err = errors.Join(err, p.Sync(ctx)); err != nil {
		return err
	}
	topics, err := p.Topics(ctx)
	if slices.ContainsFunc(topics, func(t node.Topic) bool { return t.Name != strangeTopic }) || len(topics) != 1 {
		return errors.Join(err, fmt.Errorf("its topics are %+v", topics))
	}
	return err
}
