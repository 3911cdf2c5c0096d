package broker_test

import (
	"io"
	"net"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// hangAfter returns an address at which a master seems to hang after a number of answers on each connection. The
// channel is closed when the first answer is held back.
func hangAfter(t *testing.T, master string, answers int) (address string, hangs <-chan struct{}) {
	l, held := testport.Listen(t), make(chan struct{})
	hold := sync.OnceFunc(func() { close(held) })
	relay := func(slave net.Conn) {
		defer slave.Close()
		conn, err := net.Dial("tcp", master)
		if err != nil { // the test has ended
			return
		}
		go func() {
			_, _ = io.Copy(conn, slave) // until the slave gives up
			_ = conn.Close()
		}()
		answer := make([]byte, 4096)
		for count := 0; ; count++ {
			switch n, err := conn.Read(answer); {
			case err != nil:
				return
			case count < answers:
				_, _ = slave.Write(answer[:n]) // the slave may have given up
			default:
				hold()
			}
		}
	}
	go func() {
		for slave, err := l.Accept(); err == nil; slave, err = l.Accept() {
			go relay(slave)
		}
	}()
	return l.Addr().String(), held
}

// A restarted slave does not know yet that its master records the users. A change of its own table would be reported
// as done, although no other node has it.
func TestSlaveChangesNoUserWhileItsMasterHangs(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]int{"before the handshake": 0, "after the handshake": 2}, func(t *testing.T, n int) {
		m := newMembers(t, waitForOneSlave)
		at, _ := m.start(0, 0), m.start(1, 1)
		awaitAccepts(t, m.running[0], true)
		at.populate()
		awaitVisible(t, m.running[1], m.running[0])
		m.stop(1)

		address, hangs := hangAfter(t, *m.ha.Load(), n)
		m.ha.Store(&address)
		there := m.start(1, 1)
		waitfor.Receive(t, "the connection of the slave", hangs)
		wantCode(t, there.ask(remoting.DeleteUser, "", "username", "ann"), remoting.ServiceNotAvailable)
		there.wantSettings(populated)
	})
}

// Such a slave cannot read the users of its master, so it keeps a table of its own.
func TestSlaveWithAnotherAdministratorChangesItsOwnUsers(t *testing.T) {
	t.Parallel()
	security := replication.Security{Secret: []byte("the same for all brokers")}
	master := open(t, secured(t, broker.Options{Acks: 1, Security: security}))
	o := broker.Options{
		Dir: t.TempDir(), ID: 1, Acks: 1, Security: security, Master: replication.At(master.Node().Address().String()),
	}
	var err error
	o.Users, err = acl.Load(o.Dir, remoting.Credentials{AccessKey: "other", SecretKey: "password"})
	must(t, err)
	there := login(t, open(t, o), "other", "password")
	waitfor.Equal(t, "the answer of the slave", remoting.Success, func() int32 { return there.createUser("bob").Code })
	login(t, master, "root", "secret").wantSettings("[] []")
}
