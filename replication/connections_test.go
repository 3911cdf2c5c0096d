package replication_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// sockets returns the number of open sockets of this process, or 0 if it is unknown. A store opens files at any time.
func sockets() (n int) {
	names, _ := os.ReadDir("/proc/self/fd") // only Linux has it
	for _, name := range names {
		if target, _ := os.Readlink("/proc/self/fd/" + name.Name()); strings.HasPrefix(target, "socket:") {
			n++
		}
	}
	return n
}

// cpu returns the CPU time that this process has used.
func cpu() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // it cannot fail for this process
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// Connections that are closed at once, stay silent, or are closed in one direction leave no goroutine and no descriptor.
func TestAbandonedConnections(t *testing.T) {
	probes := 300
	if n, err := strconv.Atoi(os.Getenv("WARMLOG_PROBES")); err == nil {
		probes = n
	}
	master := start(t, t.TempDir(), masterOptions(replication.Options{DeadAfter: dead, Security: replication.Security{NoRocketMQ: true}}))
	awaitReady(t, master)
	address := master.node.Address().String()
	first := start(t, t.TempDir(), slaveOf(master, "first"))
	master.fill(0, 10)
	caughtUp(t, first, master)
	first.stop()
	until(t, master, func(s replication.Status) bool { return !s.Slaves[0].Connected })
	goroutines, open := runtime.NumGoroutine(), sockets()
	for i := range probes {
		c, err := net.Dial("tcp", address)
		must(t, err)
		if i%3 == 1 {
			_, _ = c.Write([]byte{0, 0})
		}
		if i%3 == 2 {
			must(t, c.(*net.TCPConn).CloseWrite())
		}
		must(t, c.Close())
	}
	held := make([]net.Conn, 40) // more than the master serves at a time
	for i := range held {
		var err error
		held[i], err = net.Dial("tcp", address)
		must(t, err)
	}
	for _, c := range held {
		if _, err := c.Read(make([]byte, 1)); err == nil { // until the master closes it
			t.Error("the master answers a silent client")
		}
		c.Close()
	}
	slave := start(t, t.TempDir(), slaveOf(master, "slave"))
	caughtUp(t, slave, master)
	slave.stop()
	what := fmt.Sprintf("%d goroutines and %d sockets", goroutines, open)
	waitfor.State(t, what, func() ([2]int, bool) { // they end in the background
		now := [2]int{runtime.NumGoroutine(), sockets()}
		return now, now[0] <= goroutines && now[1] <= open
	})
}

// Silent connections do not keep a slave out, even from its own address, and even if their clients connect again as soon
// as the master closes one.
func TestSilentConnectionsMakeWay(t *testing.T) {
	bubble(t, func(t *testing.T) {
		master := start(t, t.TempDir(), masterOptions(replication.Options{DeadAfter: time.Hour, MaxLinks: 8}))
		awaitReady(t, master)
		master.fill(0, 10)
		ctx, stop := context.WithCancel(context.Background())
		var clients sync.WaitGroup
		defer clients.Wait()
		defer stop()
		for range 16 {
			clients.Go(func() {
				for ctx.Err() == nil {
					c, err := networkOf(t).Dial(context.Background(), master.node.Address().String())
					if err != nil {
						t.Error(err)
						return
					}
					ends := context.AfterFunc(ctx, func() { c.Close() })
					_, _ = c.Read(make([]byte, 1)) // until the master closes it
					ends()
					c.Close()
				}
			})
		}
		caughtUp(t, start(t, t.TempDir(), slaveOf(master, "slave")), master)
	})
}

// Both ends of an idle connection send heartbeats.
func TestIdleLinkStays(t *testing.T) {
	bubble(t, func(t *testing.T) {
		o := masterOptions(replication.Options{DeadAfter: 8 * time.Second}) // a node sends four heartbeats in this time
		master := start(t, t.TempDir(), o)
		awaitReady(t, master)
		master.fill(0, 10)
		slave := start(t, t.TempDir(), slaveOf(master, "slave"))
		caughtUp(t, slave, master)
		signs, heard := 0, time.Time{}
		until(t, slave, func(s replication.Status) bool {
			if strings.Contains(s.State, "broken frame") || master.node.Status().Counters.Broken > 0 {
				t.Fatalf("%+v", s)
			}
			if s.Master != nil && s.Master.Heard.After(heard) {
				signs, heard = signs+1, s.Master.Heard
			}
			return signs >= 2
		})
	})
}

// An idle connection carries only heartbeats, and uses hardly any CPU time. The test is not parallel, because it
// measures the whole process.
func TestIdleLinkSendsLittle(t *testing.T) {
	long.Slow(t)
	const (
		interval       = time.Second // between two heartbeats
		heartbeatBytes = 64          // at most
	)
	master := start(t, t.TempDir(), masterOptions(replication.Options{DeadAfter: 4 * interval}))
	awaitReady(t, master)
	var up, down atomic.Int64
	count := func(total *atomic.Int64) fault {
		return func(_ int64, b []byte) (int, event) {
			total.Add(int64(len(b)))
			return len(b), goOn
		}
	}
	p := newProxy(t, master.node.Address().String(), always(faults{up: count(&up), down: count(&down)}))
	o := through(p, "slave")
	o.DeadAfter = 4 * interval
	slave := start(t, t.TempDir(), o)
	until(t, slave, func(s replication.Status) bool { return s.Master != nil && s.Master.State == "follows" })
	idle := func() error {
		runtime.GC() // of earlier tests
		began, before := time.Now(), cpu()
		up.Store(0)
		down.Store(0)
		time.Sleep(2 * interval) // the idle time is what is tested
		fromSlave, fromMaster := up.Load(), down.Load()
		used, took := cpu()-before, time.Since(began)
		result := fmt.Sprintf("in %v: %d bytes from the slave, %d from the master, %v of CPU time",
			took, fromSlave, fromMaster, used)
		t.Log(result)
		if max(fromSlave, fromMaster) > int64(took/interval+1)*heartbeatBytes || used > took/10 {
			return errors.New(result)
		}
		return nil
	}
	// On a busy machine, a period can include the end of the handshake, or a new connection.
	err := idle()
	for tries := 1; err != nil && tries < 4; tries++ {
		err = idle()
	}
	must(t, err)
	master.fill(0, 10)
	caughtUp(t, slave, master)
}

// A slave asks for the address of its master before each attempt to connect. If the name has several
// addresses, it tries all of them.
func TestMasterAddressChange(t *testing.T) {
	t.Parallel()
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	awaitReady(t, master)
	var address atomic.Value
	byName := func(e *end) {
		_, port, err := net.SplitHostPort(e.node.Address().String())
		must(t, err)
		address.Store(net.JoinHostPort("localhost", port)) // this can also be ::1, where no node listens
	}
	byName(master)
	slave := start(t, t.TempDir(), replication.Options{Name: "slave", Master: func() string { return address.Load().(string) }})
	master.fill(0, 10)
	caughtUp(t, slave, master)
	master.stop()
	until(t, slave, func(s replication.Status) bool { return s.Master != nil && !s.Master.Connected })
	master = start(t, master.dir, masterOptions(replication.Options{}))
	awaitReady(t, master)
	byName(master)
	master.fill(10, 10)
	caughtUp(t, slave, master)
}

// A master sends the log without waiting for acknowledgements, so that the distance to a slave does not limit
// the rate.
func TestReplicationNeedsNoAnswers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		master := start(t, t.TempDir(), masterOptions(replication.Options{DeadAfter: time.Hour}))
		awaitReady(t, master)
		master.fill(0, 5000) // 2.5 MB: more than the initial buffers of a connection
		here := make(chan struct{})
		late := func(gone int64, b []byte) (int, event) {
			if gone > 0 { // the first frames pass: the slave must prove that it has the secret and the log
				select {
				case <-here:
				default:
					if gone > 700 {
						<-here
					}
				}
			}
			return len(b), goOn
		}
		p := newProxy(t, master.node.Address().String(), always(faults{up: late}))
		o := through(p, "slave")
		o.DeadAfter = time.Hour
		slave := start(t, t.TempDir(), o)
		caughtUp(t, slave, master)
		close(here)
		until(t, master, func(s replication.Status) bool {
			return len(s.Slaves) == 1 && s.Slaves[0].Eligible && *s.Slaves[0].Behind == 0
		})
	})
}

// Bytes that violate the protocol end the connection, and are counted. No memory is reserved for announced lengths.
func TestInvalidBytesEndConnection(t *testing.T) {
	t.Parallel()
	master := start(t, t.TempDir(), masterOptions(replication.Options{DeadAfter: time.Hour, Security: replication.Security{NoRocketMQ: true}}))
	awaitReady(t, master)
	for _, row := range []struct{ name, bytes string }{
		{"RocketMQ's, where it is not served", "\x00\x00\x00\x00\x00\x00\x00\x00"},
		{"HTTP", "GET / HTTP/1.1\r\n\r\n"},
		{"TLS", "\x16\x03\x01\x02\x00\x01\x00\x01"},
		{"an unknown protocol", "\xff\xff\xff\xff\xff\xff\xff\xff"},
		{"a frame of 4 GiB", "\x80warmlog" + "12345678\xff\xff\xff\xff\x01\x00\x00\x00"},
		{"a frame without a hash", "\x80warmlog" + "12345678\x00\x00\x00\x04\x01\x00\x00\x00abcd"},
	} {
		before := master.node.Status().Counters
		c, err := net.Dial("tcp", master.node.Address().String())
		must(t, err)
		_, err = io.WriteString(c, row.bytes)
		must(t, err)
		if b, _ := io.ReadAll(c); len(b) > 0 && row.bytes[0] != 0x80 { // the greeting is answered with a nonce
			t.Errorf("%s is answered %q", row.name, b)
		}
		c.Close()
		until(t, master, func(s replication.Status) bool {
			return s.Counters.Broken+s.Counters.Refused == before.Broken+before.Refused+1
		})
	}
}
