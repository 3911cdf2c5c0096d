package broker_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// openNext begins to open a broker whose store is in use, and returns once it waits for the lock. The result waits
// until the broker is open.
func openNext(t *testing.T, o broker.Options) func() (*broker.Broker, error) {
	waiting := make(chan struct{})
	signal := sync.OnceFunc(func() { close(waiting) })
	o.Name, o.Listen, o.HA = "broker-a", "127.0.0.1:0", "127.0.0.1:0"
	o.Store.LockWait = time.Hour
	o.Store.Events.Progress = func(warmlog.Progress) { signal() }
	var next *broker.Broker
	opened := make(chan error, 1)
	go func() {
		var err error
		next, err = broker.Open(t.Context(), o)
		opened <- err
	}()
	waitfor.Receive(t, "the wait for the lock", waiting)
	return func() (*broker.Broker, error) {
		err := waitfor.Receive(t, "the next broker", opened)
		if err == nil {
			t.Cleanup(func() { must(t, next.Close()) })
		}
		return next, err
	}
}

func TestOverlappingRestartKeepsAllTables(t *testing.T) {
	first := secured(t, broker.Options{})
	first.DisablePeriodicSaves()
	old := open(t, first)
	addUser(t, old, "leaving", "Allow All *")
	awaitNext := openNext(t, secured(t, broker.Options{Dir: first.Dir}))

	c := login(t, old, "root", "secret")
	c.consumer("billing", "Orders")
	for range 5 {
		c.send("Orders", 0, "x")
	}
	c.commit("billing", "Orders", 0, 5)
	queues := c.topicQueues("Orders")
	wantCode(t, c.ask(remoting.DeleteUser, "", "username", "leaving"), remoting.Success)
	addUser(t, old, "joining", "Allow All *")
	must(t, old.Close())

	next, err := awaitNext()
	must(t, err)
	c = login(t, next, "root", "secret")
	if got := c.committed("billing", "Orders", 0); got != 5 {
		t.Errorf("the group is at %d, want 5", got)
	}
	if got := c.topicQueues("Orders"); got != queues || queues < 2 {
		t.Errorf("the topic has %d queues, want %d", got, queues)
	}
	wantCode(t, login(t, next, "leaving", "secret").send("Orders", 0, "x"), remoting.NoPermission)
	wantCode(t, login(t, next, "joining", "secret").send("Orders", 0, "x"), remoting.Success)
}

func TestStoreThatIsProtectedDuringTheWaitIsRefused(t *testing.T) {
	first := secured(t, broker.Options{})
	first.DisablePeriodicSaves()
	old := open(t, first)
	awaitNext := openNext(t, broker.Options{Dir: first.Dir})
	addUser(t, old, "first")
	must(t, old.Close())
	if _, err := awaitNext(); err == nil || !strings.Contains(err.Error(), "access control") {
		t.Errorf("Open without users: %v", err)
	}
}

func TestCloseWritesNoTableAfterTheStore(t *testing.T) {
	o := secured(t, broker.Options{})
	o.DisablePeriodicSaves()
	config := filepath.Join(o.Dir, "config")
	var saved []os.DirEntry
	o.Store.Events.Closing = func(string) {
		if saved == nil {
			saved, _ = os.ReadDir(config)
			must(t, os.RemoveAll(config))
		}
	}
	b := open(t, o)
	c := login(t, b, "root", "secret")
	c.consumer("billing", "Orders")
	c.send("Orders", 0, "x")
	c.commit("billing", "Orders", 0, 1)
	must(t, b.Close())
	names := map[string]bool{}
	for _, entry := range saved {
		names[entry.Name()] = true
	}
	for _, name := range []string{"consumerOffset", "topics", "subscriptionGroup", "delayOffset", "users"} {
		if !names[name+".json"] {
			t.Errorf("%s.json is not saved when the store closes", name)
		}
	}
	if late, err := os.ReadDir(config); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%v were written afterwards", late)
	}
}

func TestFailedOpenLeavesTheTablesOfTheRunningBroker(t *testing.T) {
	o := broker.Options{Dir: t.TempDir()}
	o.DisablePeriodicSaves()
	open(t, o)
	o.Name, o.Listen, o.HA = "broker-a", "127.0.0.1:0", "127.0.0.1:0"
	if _, err := broker.Open(t.Context(), o); !errors.Is(err, warmlog.ErrInUse) {
		t.Fatalf("the second Open: %v", err)
	}
	if _, err := os.Stat(filepath.Join(o.Dir, "config", "consumerOffset.json")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the second Open has written the offsets: %v", err)
	}
}
