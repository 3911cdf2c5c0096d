package etcdlease_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/etcdlease"
)

// pausedLeader is an environment variable with the address of etcd. It makes this program a leader.
const pausedLeader = "WARMLOG_TEST_PAUSED_LEADER"

// leadUntilStopped acquires the lease and prints a line. For each line of standard input it prints the state of its term.
func leadUntilStopped(etcd string) {
	l, err := etcdlease.Open(etcdlease.Options{Endpoints: []string{etcd}, Cluster: "test", TTL: ttl})
	if err != nil {
		panic(err)
	}
	c, err := l.Watch(context.Background(), 0)
	if err != nil {
		panic(err)
	}
	t, err := l.Acquire(context.Background(), replication.Candidate{Member: member("a"), Revision: c.Revision, Replace: true})
	if err != nil {
		panic(err)
	}
	t, err = l.Renew(context.Background(), t)
	fmt.Println("leader", err)
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		over := !time.Now().Before(t.Until)
		_, err := l.Renew(context.Background(), t)
		fmt.Println("over", over, errors.Is(err, replication.ErrLeaseLost))
	}
}

func TestPausedLeaderFindsItsTermOver(t *testing.T) {
	t.Parallel()
	s := etcdtest.Start(t)
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), pausedLeader+"="+s.Address)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	defer func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}()
	lines := bufio.NewScanner(out)
	waitfor.Return(t, "the child to lead", func() { lines.Scan() })
	if lines.Text() != "leader <nil>" {
		t.Fatal(lines.Text())
	}
	must(t, cmd.Process.Signal(syscall.SIGSTOP))
	b := newNode(t, "b", s.Address)
	b.await(noLeader)
	b.lead()
	must(t, cmd.Process.Signal(syscall.SIGCONT))
	fmt.Fprintln(in)
	waitfor.Return(t, "the report after the pause", func() { lines.Scan() })
	if lines.Text() != "over true true" {
		t.Errorf("after the pause: %s", lines.Text())
	}
}

// A paused etcd is a harder case than a stalled disk, with which it would still renew leases.
func TestDefaultTermIsTheShortestAndOutlastsAStallOfASecond(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	s := etcdtest.Start(t)
	l, err := etcdlease.Open(etcdlease.Options{Endpoints: []string{s.Address}, Cluster: "test"})
	must(t, err)
	defer l.Close()
	a := &node{Lease: l, t: t, Member: member("a")}
	candidate := replication.Candidate{Member: a.Member, Revision: a.look().Revision, Replace: true}
	term, err := a.Acquire(t.Context(), candidate)
	must(t, err)
	left := time.Until(term.Until)
	if left > 2*time.Second {
		t.Fatalf("the term lasts %v", left)
	}
	time.Sleep(left / 4) // the stall begins when the renewal is due
	s.Pause()
	defer time.AfterFunc(time.Second, s.Resume).Stop()
	// A busy machine can prolong the stall beyond the term.
	if _, err := a.Renew(t.Context(), term); err != nil && time.Now().Before(term.Until) {
		t.Errorf("the renewal has failed: %v", err)
	}
}
