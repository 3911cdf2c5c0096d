package nameservice_test

import (
	"sync"
	"testing"

	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/nameservice"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
)

func TestUsersProtectEachListener(t *testing.T) {
	users, err := acl.Load(t.TempDir(), remoting.Credentials{AccessKey: "admin", SecretKey: "secret"})
	storetest.Must(t, err)
	s := nameservice.NewServer(remoting.Options{})
	s.Users = users
	var serving sync.WaitGroup
	defer serving.Wait()
	defer s.Close()
	for range 2 {
		l := testport.Listen(t)
		serving.Go(func() { _ = s.Serve(l) }) // until Close
		c, err := remoting.Dial(t.Context(), l.Addr().String(), remoting.Options{})
		storetest.Must(t, err)
		answer, err := c.Call(t.Context(), &remoting.Command{Code: remoting.RegisterBroker})
		storetest.Must(t, err)
		if answer.Code != remoting.NoPermission {
			t.Errorf("an unsigned registration gets code %d: %s", answer.Code, answer.Remark)
		}
		storetest.Must(t, c.Close())
	}
}
