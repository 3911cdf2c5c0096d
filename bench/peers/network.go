package main

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/warmlog/warmlog/bench/internal/delay"
	"github.com/warmlog/warmlog/internal/testing/testport"
)

// reserveAddresses returns a free loopback address for each replica, and keeps them until the context ends.
func reserveAddresses(ctx context.Context) (addresses []string, err error) {
	for range replicas {
		address, release, err := testport.Reserve()
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, release)
		addresses = append(addresses, address)
	}
	return addresses, nil
}

// connectedPair returns both ends of a new TCP connection.
func connectedPair() (near, far net.Conn, err error) {
	listener, err := net.Listen("tcp", loopback+":0")
	if err != nil {
		return nil, nil, err
	}
	defer listener.Close()
	if near, err = net.Dial("tcp", listener.Addr().String()); err != nil {
		return nil, nil, err
	}
	if far, err = listener.Accept(); err != nil {
		return nil, nil, errors.Join(err, near.Close())
	}
	return near, far, nil
}

// distantNetwork is a replication.Network whose connections pass a relay with a delay. The nodes still get TCP sockets,
// so that they read and write as they do without it.
type distantNetwork struct{ roundTrip time.Duration }

func (distantNetwork) Listen(address string) (net.Listener, error) { return net.Listen("tcp", address) }

func (n distantNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	target, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	near, relay, err := connectedPair()
	if err != nil {
		return nil, errors.Join(err, target.Close())
	}
	go delay.Carry(target, relay, n.roundTrip/2)
	go delay.Carry(relay, target, n.roundTrip/2)
	return near, nil
}
