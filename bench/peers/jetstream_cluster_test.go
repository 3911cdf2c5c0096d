package main

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"
)

func TestJetStreamSaysWhyItCannotStart(t *testing.T) {
	taken, err := net.Listen("tcp", loopback+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	c := &jetCluster{ctx: ctx}
	defer c.Close()

	err = c.startServer(replicaPlace{Dir: t.TempDir(), Addresses: []string{taken.Addr().String()}})
	if err == nil || !strings.Contains(err.Error(), "address already in use") {
		t.Errorf("got %v, want an error about the port in use", err)
	}
}
