package broker

import (
	"net"
	"strconv"
	"strings"

	"github.com/warmlog/warmlog/broker/routing"
	"github.com/warmlog/warmlog/replication"
)

// replicate starts replication.
func (b *Broker) replicate() (err error) {
	o := replication.Options{
		Cluster: b.o.Cluster + "/" + b.o.Name, Name: nodeName(b.o.ID), Listen: b.o.HA, Protocol: b.o.Protocol, Security: b.o.Security,
		Acks: b.o.Acks, Replicas: b.o.Replicas, AcceptLoss: b.o.AcceptLoss, Lease: b.o.Lease, Init: b.o.Init,
		Received: b.received, Logger: b.o.Logger,
	}
	if host, port, err := net.SplitHostPort(b.o.HA); err == nil && (host == "" || net.ParseIP(host).IsUnspecified()) && port != "0" {
		own, _, _ := net.SplitHostPort(b.address)
		o.Address = net.JoinHostPort(own, port)
	}
	if b.o.ID != routing.MasterID {
		o.Master = b.masterHA
	}
	if b.node, err = replication.Start(b.store, o); err != nil {
		return err
	}
	b.sendInfo()
	b.offerTables()
	b.shareUsers()
	if s := o.Security; b.o.Users != nil && len(s.Secret) == 0 && (s.TLS == nil || s.TLS.ClientCAs == nil) {
		b.o.Logger.Warn("access control does not cover the replication port: protect it with a shared secret", "address", b.o.HA)
	}
	close(b.started)
	b.roleChanged()
	return nil
}

// nodeName returns the name of a broker in replication.
func nodeName(id int64) string { return "broker-" + strconv.FormatInt(id, 10) }

// idOf returns the configured id of a broker of this project.
func idOf(name string) (int64, bool) {
	digits, ok := strings.CutPrefix(name, "broker-")
	id, err := strconv.ParseInt(digits, 10, 64)
	return id, ok && err == nil
}
