package node_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// wantTimeout checks that a call reaches a deadline, and gives a reason.
func wantTimeout(t *testing.T, after time.Duration, call func(context.Context) error, reason string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), after)
	defer cancel()
	if err := call(ctx); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), reason) {
		t.Errorf("got %v, want a timeout with %q", err, reason)
	}
}

func withoutLeaseServer(m *member) {
	m.options.Replication.Lease.(*memlease.Client).SetFault(memlease.Fault{Unreachable: true})
}

func TestReadyNamesWhatItHasWaitedFor(t *testing.T) {
	for reason, open := range map[string]func(*testing.T) *member{
		"too few slaves": openWithoutItsSlave,
		"Options.Init":   func(t *testing.T) *member { return newMember(t, "b", elected).open() },
		"refused":        func(t *testing.T) *member { return newMember(t, "a").newSlave("b").open() },
		"follows":        func(t *testing.T) *member { return newMember(t, "a").open().newSlave("b").open() },
		"lease server does not answer": func(t *testing.T) *member {
			return newMember(t, "a", elected, withoutLeaseServer).open()
		},
		"belongs to the cluster": func(t *testing.T) *member {
			slave := newMember(t, "a").open().newSlave("b")
			slave.options.Replication.Cluster = "other"
			return slave.open()
		},
		"not in the in-sync set": func(t *testing.T) *member {
			master := newMember(t, "a", elected).open()
			waitfor.Call(t, "the master", master.Ready)
			master.close()
			return newMember(t, "b", elected).open()
		},
	} {
		t.Run(reason, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				m := open(t)
				wantTimeout(t, 15*time.Second, m.Ready, reason)
				waitfor.Text(t, "the state", reason, func() string { return m.Status().Replication.State })
			})
		})
	}
}

func TestChangesNameWhatTheyHaveWaitedFor(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const limit = 100 * time.Millisecond
		promote := func(m *member) func(context.Context) error {
			return func(ctx context.Context) error { return m.Promote(ctx, false) }
		}
		a, b := openPair(t, elected, synchronous)
		withoutLeaseServer(b)
		wantTimeout(t, limit, promote(b), "the lease cannot be read")
		wantTimeout(t, time.Second, a.HandOver, "no other member has taken over")

		master, slave := openPair(t, synchronous)
		master.fill("x", 1)
		slave.machine.SetFault(master.machine, memnet.Fault{Cut: memnet.Silent})
		master.commit(1)
		wantTimeout(t, limit, master.HandOver, "the last offsets")
		wantTimeout(t, limit, promote(slave), "the promotion has not finished")
	})
}

// Programs compare these errors with those of package context.
func TestCancelledAndPromisedErrorsStayPlain(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "b", elected).open()
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		expired, cancel := context.WithTimeout(t.Context(), 0)
		defer cancel()
		r := m.Replication()
		for _, err := range []error{m.Ready(cancelled), r.Ready(expired), r.WaitForSlaves(expired)} {
			if err == nil || errors.Unwrap(err) != nil {
				t.Errorf("got %v", err)
			}
		}
	})
}
