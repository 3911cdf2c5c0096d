package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/warmlog/warmlog/broker/remoting"
)

// host is a network namespace with an IP address. All hosts of a test run are connected by one bridge.
type host struct {
	t    testing.TB
	name string
	ip   string
	ns   *os.File
	rate int // see limit
}

const bridge = "switch"

var hosts atomic.Int32

// network creates the bridge. It also replaces /run of the mount namespace, where ip netns keeps its files. Mounts are
// shared with the namespaces of nodes, so that an unmounted disk is not in use there.
var network = sync.OnceValue(func() error {
	if err := unix.Mount("run", "/run", "tmpfs", 0, ""); err != nil {
		return fmt.Errorf("mount /run: %w", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_SHARED|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("share mounts: %w", err)
	}
	return ip("link add "+bridge+" type bridge", "link set "+bridge+" up")
})

// ip runs commands of the program ip.
func ip(commands ...string) error {
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n"))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ip: %w: %s (%s)", err, out, strings.Join(commands, "; "))
	}
	return nil
}

func newHost(t testing.TB, name string) *host {
	t.Helper()
	must(t, network())
	n := hosts.Add(1)
	h := &host{t: t, name: name, ip: fmt.Sprintf("10.0.%d.%d", n/250, n%250+1)}
	ns := fmt.Sprint("h", n)
	must(t, ip("netns add "+ns, "link add "+ns+" type veth peer name eth0 netns "+ns, "link set "+ns+" master "+bridge+" up"))
	var err error
	h.ns, err = os.Open("/run/netns/" + ns)
	must(t, err)
	must(t, h.inside(func() error { // ip -netns would also hold the mounts of other tests
		return ip("link set lo up", "addr add "+h.ip+"/16 dev eth0", "link set eth0 up")
	}))
	t.Cleanup(func() {
		h.ns.Close()
		must(t, ip("netns del "+ns))
	})
	return h
}

func (h *host) at(port int) string { return net.JoinHostPort(h.ip, fmt.Sprint(port)) }

// inside calls a function with a thread that is in the namespace of the host. New sockets and processes belong to it.
func (h *host) inside(do func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // without an unlock: the thread ends with this goroutine
		err := unix.Setns(int(h.ns.Fd()), unix.CLONE_NEWNET)
		if err == nil {
			err = do()
		}
		result <- err
	}()
	return <-result
}

// dial connects to a RocketMQ server from this host.
func (h *host) dial(ctx context.Context, address string) (conn *remoting.Conn, err error) {
	err = h.inside(func() (err error) {
		conn, err = remoting.Dial(ctx, address, remoting.Options{})
		return err
	})
	return conn, err
}

// block drops all packets from this host to another one. The other direction still works. The host gets a wrong MAC
// address for the other one, so that neither end receives an error.
func (h *host) block(to *host) error {
	return h.neighbour("replace", to, " lladdr 02:00:00:00:00:01 nud permanent")
}

// unblock ends block. It creates the entry first, because the end of an overlapping fault may have deleted it.
func (h *host) unblock(to *host) error { return errors.Join(h.block(to), h.neighbour("del", to, "")) }

func (h *host) neighbour(verb string, to *host, rest string) error {
	return h.inside(func() error { return ip("neigh " + verb + " " + to.ip + " dev eth0" + rest) })
}

// dropPort adds or deletes the rules that drop the TCP packets from and to a port, between this host and others.
func (h *host) dropPort(verb string, port int) error {
	rule := func(end string) string { return fmt.Sprintf("rule %s ipproto tcp %s %d blackhole", verb, end, port) }
	return h.inside(func() error { return ip(rule("sport"), rule("dport")) })
}

// limit sets the rate at which the host can send, in bytes per second; 0: no limit.
func (h *host) limit(rate int) error {
	if rate == h.rate { // two faults have overlapped
		return nil
	}
	h.rate = rate
	return h.inside(func() error {
		args := fmt.Sprintf("qdisc replace dev eth0 root tbf rate %dbps burst 16k latency 200ms", rate)
		if rate == 0 {
			args = "qdisc del dev eth0 root"
		}
		if out, err := exec.Command("tc", strings.Fields(args)...).CombinedOutput(); err != nil {
			return fmt.Errorf("tc: %w: %s", err, out)
		}
		return nil
	})
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
