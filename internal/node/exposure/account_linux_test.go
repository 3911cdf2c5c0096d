package exposure

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"golang.org/x/sys/unix"
)

const otherUID = 4711

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// connect returns both ends of a connection to a new listener on a host.
func connect(t *testing.T, d *net.Dialer, host string) (client *net.TCPConn, accepted net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil && host == "::1" {
		t.Skip("needs IPv6")
	}
	must(t, err)
	defer func() { must(t, l.Close()) }()
	dialed, err := d.Dial("tcp", l.Addr().String())
	must(t, err)
	accepted, err = l.Accept()
	must(t, err)
	t.Cleanup(func() { _, _ = dialed.Close(), accepted.Close() })
	return dialed.(*net.TCPConn), accepted
}

// wrapped hides the type of a connection, as the Network of a user can.
type wrapped struct{ net.Conn }

func admitPeer(conn net.Conn) error { return AdmitPeer(Replication, conn, nil, nil, false) }

func TestPortWithoutCredentialsServesOnlyItsAccount(t *testing.T) {
	for _, host := range []string{"127.0.0.1", "127.0.0.2", "::1"} {
		t.Run(host, func(t *testing.T) {
			own, accepted := connect(t, new(net.Dialer), host)
			must(t, errors.Join(admitPeer(accepted), admitPeer(wrapped{accepted})))
			must(t, own.CloseWrite())
			must(t, admitPeer(accepted))

			_, accepted = connect(t, testport.DialerOf(t, otherUID), host)
			for _, conn := range []net.Conn{accepted, wrapped{accepted}, tls.Server(accepted, nil)} {
				if err := admitPeer(conn); !errors.Is(err, ErrAccount) || !strings.Contains(err.Error(), "id 4711") {
					t.Errorf("%T: %v", conn, err)
				}
			}
			if err := AdmitPeer(Replication, accepted, nil, new(tls.Config), false); err == nil {
				t.Error("TLS that verifies no client counts as credentials")
			}
			must(t, AdmitPeer(Replication, accepted, []byte("a secret"), nil, false))
			must(t, AdmitPeer(Replication, accepted, nil, nil, true))
		})
	}
}

// Java's clients reach IPv4 addresses with sockets of IPv6.
func TestOwnerOfAMappedAddressIsKnown(t *testing.T) {
	l := testport.Listen(t)
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Skip("needs IPv6")
	}
	defer func() { must(t, unix.Close(fd)) }()
	at := addressOf(l.Addr())
	must(t, unix.Connect(fd, &unix.SockaddrInet6{Addr: at.Addr().As16(), Port: int(at.Port())}))
	accepted, err := l.Accept()
	must(t, err)
	must(t, errors.Join(admitPeer(accepted), accepted.Close()))
}

// A client can send a request and close its socket before the server accepts the connection. The test runs as root or
// as the server's account, so each refusal shows that the owner counts as unknown.
func TestClosedSocketHasNoOwner(t *testing.T) {
	client, accepted := connect(t, new(net.Dialer), "127.0.0.1")
	must(t, client.Close())
	for _, isShutDown := range []bool{false, true} { // the client's end is in FIN_WAIT, and then in TIME_WAIT
		if isShutDown {
			must(t, accepted.(*net.TCPConn).CloseWrite())
		}
		_, err := io.ReadAll(accepted) // the child of another test can hold the socket for a moment
		must(t, err)
		if err := admitPeer(accepted); !errors.Is(err, ErrAccount) || !errors.Is(err, ErrLeft) {
			t.Errorf("the server has shut down its side: %v: %v", isShutDown, err)
		}
	}
}

func TestListenerDoesNotStandForAResetSocket(t *testing.T) {
	from, err := net.ResolveTCPAddr("tcp", testport.Address(t))
	must(t, err)
	client, accepted := connect(t, &net.Dialer{LocalAddr: from}, "127.0.0.1")
	must(t, errors.Join(client.SetLinger(0), client.Close()))
	if _, err := io.ReadAll(accepted); !errors.Is(err, syscall.ECONNRESET) {
		t.Fatal(err)
	}
	if err := admitPeer(accepted); !errors.Is(err, ErrAccount) {
		t.Errorf("without a listener: %v", err)
	}
	l, err := net.Listen("tcp", from.String())
	must(t, err)
	if err := admitPeer(accepted); !errors.Is(err, ErrAccount) {
		t.Errorf("with a listener: %v", err)
	}
	must(t, l.Close())
}

// The kernel has a listener at the same address, which has nothing to do with the connection.
func TestNetworkInMemoryIsServed(t *testing.T) {
	at := addressOf(testport.Listen(t).Addr())
	process := memnet.New(0).Process(at.Addr())
	defer process.Kill()
	l, err := process.Listen(at.String())
	must(t, err)
	_, err = process.Dial(t.Context(), at.String())
	must(t, err)
	accepted, err := l.Accept()
	must(t, err)
	pipe, _ := net.Pipe()
	must(t, errors.Join(admitPeer(accepted), admitPeer(pipe)))
}

// The test runs itself in user namespaces. In one without a mapping, all accounts have the same id.
func TestAccountOutsideOfTheUserNamespaceIsUnknown(t *testing.T) {
	const variable = "WARMLOG_TEST_IN_NAMESPACE"
	if os.Getenv(variable) != "" {
		_, accepted := connect(t, new(net.Dialer), "127.0.0.1")
		t.Log("result:", admitPeer(accepted))
		return
	}
	for want, mapping := range map[string][]syscall.SysProcIDMap{
		"outside of the server's user namespace": nil,
		"result: <nil>":                          {{ContainerID: 1000, HostID: os.Geteuid(), Size: 1}},
	} {
		cmd := exec.Command("/proc/self/exe", "-test.v", "-test.run", t.Name())
		cmd.Env = append(os.Environ(), variable+"=1")
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, UidMappings: mapping}
		out, err := cmd.CombinedOutput()
		if cmd.Process == nil {
			t.Skip("needs user namespaces:", err)
		}
		if !strings.Contains(string(out), want) {
			t.Errorf("mapping %v: %v: %s", mapping, err, out)
		}
	}
}
