package replication_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

func TestDeprecatedMethodsFollowTheRoles(t *testing.T) {
	t.Parallel()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	master := start(t, t.TempDir(), masterOptions(replication.Options{Acks: 1}))
	waitfor.Call(t, "the master", master.node.Ready)
	if err := master.node.Enough(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("Enough without a slave: %v", err)
	}
	if err := master.node.Resigned(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("Resigned of a master: %v", err)
	}
	o := slaveOf(master, "slave")
	o.Listen = "127.0.0.1:0"
	slave := start(t, t.TempDir(), o)
	waitfor.Call(t, "enough slaves", master.node.Enough)
	if !master.node.Leads() || slave.node.Leads() {
		t.Errorf("the master leads: %v, the slave: %v", master.node.Leads(), slave.node.Leads())
	}
	must(t, slave.node.Promote(t.Context(), false))
	waitfor.Call(t, "the end of the old master", master.node.Resigned)
}

func TestDeprecatedErrRecoveringMatchesAWaitingMaster(t *testing.T) {
	t.Parallel()
	silent := testport.Listen(t)
	defer silent.Close()
	master := start(t, t.TempDir(), masterOptions(replication.Options{Replicas: []string{silent.Addr().String()}}))
	_, err := master.store.Append(t.Context(), storetest.Message("orders", 0, 0, 10))
	if !errors.Is(err, replication.ErrRecovering) || !errors.Is(err, replication.ErrStarting) {
		t.Errorf("append while the master waits for its replica: %v", err)
	}
}

func TestDeprecatedInSyncBytesDecidesInSync(t *testing.T) {
	t.Parallel()
	type row struct {
		inSyncBytes, maxBehind int64
		want                   bool
	}
	storetest.Each(t, map[string]row{
		"default":          {want: true},
		"alone":            {inSyncBytes: 1000},
		"beside MaxBehind": {inSyncBytes: 1000, maxBehind: 1 << 20, want: true},
	}, func(t *testing.T, r row) {
		o := replication.Options{InSyncBytes: r.inSyncBytes, MaxBehind: r.maxBehind, DeadAfter: time.Hour}
		master := start(t, t.TempDir(), masterOptions(o))
		waitfor.Call(t, "the master", master.node.Ready)
		master.fill(0, 200)
		p := newProxy(t, master.node.Address().String(), always(faults{down: at(20_000, stall)}))
		start(t, t.TempDir(), through(p, "slave"))
		behind := until(t, master, func(s replication.Status) bool {
			return len(s.Slaves) == 1 && s.Slaves[0].Connected && s.Slaves[0].Behind != nil
		}).Slaves[0]
		if behind.InSync != r.want || behind.Eligible != r.want {
			t.Errorf("%d bytes behind: %+v, want in sync: %v", *behind.Behind, behind, r.want)
		}
	})
	store := open(t, t.TempDir())
	defer store.Close()
	_, err := replication.Start(store, replication.Options{InSyncBytes: -1})
	if err == nil || !strings.Contains(err.Error(), "Options.InSyncBytes") {
		t.Errorf("negative InSyncBytes: %v", err)
	}
}

func TestDeprecatedInSyncIncludesRocketMQsSlavesWhileTheyAreConnected(t *testing.T) {
	t.Parallel()
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	waitfor.Call(t, "the master", master.node.Ready)
	slave := start(t, t.TempDir(), rocketmqSlaveOf(master, "slave"))
	s := until(t, master, func(s replication.Status) bool { return len(s.Slaves) == 1 && s.Slaves[0].InSync })
	text, err := json.Marshal(s)
	if err != nil || !strings.Contains(string(text), `"inSync":true`) || s.Slaves[0].Eligible {
		t.Errorf("%s: %v", text, err)
	}
	slave.stop()
	s = until(t, master, func(s replication.Status) bool { return len(s.Slaves) == 0 || !s.Slaves[0].Connected })
	if len(s.Slaves) > 0 && s.Slaves[0].InSync {
		t.Errorf("without a connection: %+v", s.Slaves[0])
	}
}

// Release 0.1 had TLS and NoRocketMQ in Options itself. Declaring them there again would hide those of Security,
// and a program that passes its Security on would lose them.
func TestTLSAndNoRocketMQAreThoseOfSecurity(t *testing.T) {
	var o replication.Options
	o.TLS, o.NoRocketMQ = &tls.Config{}, true
	if security := o.Security; security.TLS == nil || !security.NoRocketMQ {
		t.Errorf("%+v", security)
	}
}

func TestDeprecatedMethodsWithInternalTypesDescribeTheNode(t *testing.T) {
	t.Parallel()
	master := start(t, t.TempDir(), masterOptions(replication.Options{})).node
	waitfor.Call(t, "the master", master.Ready)
	must(t, master.Outdated("topics"))
	if got, want := master.History().Last().Number, master.Status().Epoch; got != want {
		t.Errorf("the history ends with epoch %d, want %d", got, want)
	}
	if master.Supplier("absent") != nil {
		t.Error("an absent slave supplies records")
	}
}
