package broker_test

import (
	"sync"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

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

		hangs := make(chan struct{})
		link := &relay{to: m.ha.Load(), answers: n, dropped: sync.OnceFunc(func() { close(hangs) })}
		m.ha.Store(new(link.listen(t)()))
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
