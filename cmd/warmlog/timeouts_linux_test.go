package main

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

func TestInvalidTimeoutsAreRefused(t *testing.T) {
	const leased = "serve --broker-id 1 --lease etcd://127.0.0.1:1 "
	for line, want := range map[string]string{
		"serve --lease-ttl 3s":                          "--lease-ttl requires --lease",
		leased + "--lease-ttl 0":                        "--lease-ttl is 0s, must be whole seconds, at least 2s",
		leased + "--lease-ttl 1s":                       "--lease-ttl is 1s",
		leased + "--lease-ttl 2500ms":                   "--lease-ttl is 2.5s",
		"serve --dead-after 0":                          "--dead-after is 0s, must be at least 100ms",
		"master --ha 127.0.0.1:0 --dead-after -1s":      "--dead-after is -1s",
		"replicate --from 127.0.0.1:1 --dead-after 3ms": "--dead-after is 3ms",
	} {
		_, errOut, code := tool(t, append(strings.Fields(line), "--dir", t.TempDir())...)
		if code != exitMisuse || !strings.Contains(errOut, want) {
			t.Errorf("%s: exit %d, %s", line, code, errOut)
		}
	}
}

func TestLeaseHasTheDurationOfItsFlag(t *testing.T) {
	t.Parallel()
	address := etcdtest.Start(t).Address
	startBroker(t, "--broker-id", "1", "--lease", "etcd://"+address, "--init",
		"--lease-ttl", "3s", "--dead-after", "3s")
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer etcd.Close()
	var seconds int64
	waitfor.True(t, "a lease", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		leader, err := etcd.Get(ctx, "/warmlog/DefaultCluster/broker-a/leader")
		if err != nil || len(leader.Kvs) == 0 {
			return false
		}
		if lease, err := etcd.TimeToLive(ctx, clientv3.LeaseID(leader.Kvs[0].Lease)); err == nil {
			seconds = lease.GrantedTTL
		}
		return seconds > 0
	})
	if seconds != 3 {
		t.Errorf("the lease lasts %d s", seconds)
	}
}

func TestSilentMasterIsGivenUpAfterDeadAfter(t *testing.T) {
	for name, follow := range map[string]func(t *testing.T, master string){
		"serve": func(t *testing.T, master string) {
			startBroker(t, "--broker-id", "1", "--master-ha", master, "--dead-after", "100ms")
		},
		"replicate": func(t *testing.T, master string) {
			start(t, "replicate", "--dir", t.TempDir(), "--from", master, "--dead-after", "100ms")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			silent := testport.Listen(t)
			defer silent.Close()
			follow(t, silent.Addr().String())
			waitfor.Return(t, "a connection that ends long before the default of 5 s", func() {
				// The first connection is not measured: it may have waited for Accept.
				for i := 0; ; i++ {
					conn, err := silent.Accept()
					if err != nil {
						return
					}
					began := time.Now()
					_, _ = io.Copy(io.Discard, conn)
					conn.Close()
					if i > 0 && time.Since(began) < 2*time.Second {
						return
					}
				}
			})
		})
	}
}
