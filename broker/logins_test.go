package broker_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/routing"
)

// revocations take the access to Orders from a user, except the first one, which changes nothing that a poll
// needs.
var revocations = []struct {
	code       int32
	body       string
	resource   string // of DeleteACL
	isHarmless bool
}{
	{code: remoting.UpdateUser, body: `{"userType":"Normal"}`, isHarmless: true},
	{code: remoting.DeleteUser},
	{code: remoting.UpdateUser, body: `{"userStatus":"disable"}`},
	{code: remoting.UpdateUser, body: `{"password":"another"}`},
	{code: remoting.DeleteACL, resource: "Topic:Orders"},
	{code: remoting.DeleteACL, resource: "Group:*"},
}

// checkRevokedPolls starts a poll with each code for each of the revocations. The polls wait at one broker.
func checkRevokedPolls(t *testing.T, master, entry, waitsAt *broker.Broker, codes ...int32) {
	admin := login(t, master, "root", "secret")
	wantCode(t, admin.send("Orders", 1, "creates the topic"), remoting.Success)
	users := make([]client, len(revocations))
	for i := range users {
		name := fmt.Sprint("user", i)
		addUser(t, master, name, "Allow Sub Topic:Orders", "Allow Sub Group:*")
		users[i] = login(t, entry, name, "secret")
		for _, code := range codes {
			users[i].awaitCode("the user and the topic", remoting.PullNotFound, func() *remoting.Command {
				return users[i].pull(fmt.Sprint(name, "-", code), "Orders", 0, 0, 0)
			})
		}
	}
	calls := make([][]*remoting.Call, len(revocations))
	for i, user := range users { // last, so that no poll ends during the set-up
		for _, code := range codes {
			group := fmt.Sprint("user", i, "-", code)
			poll := popCommand(code, "consumerGroup", group, "queueId", 0, "pollTime", 60_000)
			if code == remoting.PullMessage || code == remoting.LitePullMessage {
				poll = withCode(code, brokertest.LongPoll(group, "Orders", 0, 0, 20*time.Second))
			}
			call, err := user.conn.Start(poll)
			must(t, err)
			calls[i] = append(calls[i], call)
		}
	}
	waitfor.Equal(t, "the waiting polls", int64(len(revocations)*len(codes)), waitsAt.LongPolls)

	for i, r := range revocations {
		name := fmt.Sprint("user", i)
		a := admin.ask(r.code, r.body, "username", name, "subject", name, "resource", r.resource)
		wantCode(t, a, remoting.Success)
	}
	wantCode(t, admin.send("Orders", 0, "later"), remoting.Success)
	for i, r := range revocations {
		for j, code := range codes {
			a, err := calls[i][j].Wait(t.Context())
			must(t, err)
			hasMessage, _ := a.Fields.Get("hasMsg")
			if got := len(a.Body) > 0 || hasMessage == "true"; got != r.isHarmless {
				t.Errorf("request %d after %+v: a message: %t, code %d %s", code, r, got, a.Code, a.Remark)
			}
			if !r.isHarmless && waitsAt == master {
				wantCode(t, a, remoting.NoPermission)
			}
			if !r.isHarmless && code == remoting.PopMessage { // the refused pop has leased nothing
				admin.pop("later", "consumerGroup", fmt.Sprint("user", i, "-", code), "queueId", 0)
			}
		}
	}
}

func TestWaitingPollsCheckTheirUserAgain(t *testing.T) {
	t.Parallel()
	pulls := []int32{remoting.PullMessage, remoting.LitePullMessage}
	pops := []int32{remoting.PopMessage, remoting.Notification}
	for name, wrap := range map[string]func(func(*remoting.Request)) func(*remoting.Request){
		"plain": nil, "wrapped": func(next func(*remoting.Request)) func(*remoting.Request) { return next },
	} {
		pair := func(t *testing.T) (former, master *broker.Broker) {
			return promotedPair(t, func(o broker.Options) broker.Options {
				o.Wrap, o.Rules = wrap, routing.Hold // with the rule Able, a poll at a slave ends after 2 s
				return secured(t, o)
			})
		}
		t.Run(name+" at the master", func(t *testing.T) {
			b := open(t, secured(t, broker.Options{Wrap: wrap}))
			checkRevokedPolls(t, b, b, b, append(pulls, pops...)...)
		})
		t.Run(name+" at a slave", func(t *testing.T) {
			slave, master := pair(t)
			checkRevokedPolls(t, master, slave, slave, pulls...)
		})
		t.Run(name+" forwarded", func(t *testing.T) {
			former, master := pair(t)
			checkRevokedPolls(t, master, former, master, pops...)
		})
	}
}

func TestRequestsThatWaitForRoomCheckTheirUserAgain(t *testing.T) {
	b := open(t, withTightMemory(secured(t, broker.Options{})))
	admin := login(t, b, "root", "secret")
	admin.sendBacklog()
	must(t, b.Store().Dispatch(t.Context()))
	addUser(t, b, "shop", "Allow Sub Topic:Orders")
	query := command(remoting.QueryMessage,
		"topic", "Orders", "key", "k", "maxNum", 4, "beginTimestamp", 0, "endTimestamp", int64(1)<<60)
	query.Sign(remoting.Credentials{AccessKey: "shop", SecretKey: "secret"})
	conn, err := net.Dial("tcp", b.Address())
	must(t, err)
	defer conn.Close()
	const queries = 40
	_, err = conn.Write(bytes.Repeat(remoting.Append(nil, query), queries))
	must(t, err)
	waitfor.AtLeast(t, "unread answers", tightMemory/8, b.UsedMemory)
	wantCode(t, admin.ask(remoting.DeleteUser, "", "username", "shop"), remoting.Success)
	for range queries {
		a, err := brokertest.ReadFrame(conn)
		must(t, err)
		if strings.Contains(a.Remark, "was deleted") {
			return
		}
	}
	t.Error("no waiting query is refused")
}

func TestProducerGetsNoReplyAfterItsPasswordHasChanged(t *testing.T) {
	b := open(t, secured(t, broker.Options{}))
	addUser(t, b, "shop")
	shopProducerWith(t, b, remoting.Options{
		Credentials: remoting.Credentials{AccessKey: "shop", SecretKey: "secret"},
		Handler:     func(r *remoting.Request) { _ = r.Ticket().Answer(&remoting.Command{}) },
	})
	admin := login(t, b, "root", "secret")
	reply := func() *remoting.Command {
		return admin.ask(remoting.SendReplyMessageV2, "x", "b", "DefaultCluster_REPLY_TOPIC", "e", 0, "f", 0, "g", 1,
			"h", 0, "i", properties("REPLY_TO_CLIENT", "ann"))
	}
	wantCode(t, reply(), remoting.Success)
	wantCode(t, admin.ask(remoting.UpdateUser, `{"password":"another"}`, "username", "shop"), remoting.Success)
	wantCode(t, reply(), remoting.SystemError)
}

func TestPasswordsAreRevealedToSuperUsersOverTLS(t *testing.T) {
	for _, reveals := range []bool{false, true} {
		b := open(t, secured(t, broker.Options{RevealPasswords: reveals}))
		addUser(t, b, "shop", "Allow All *")
		addUser(t, b, "proxy")
		admin := loginWithTLS(t, b, "root")
		wantCode(t, admin.ask(remoting.UpdateUser, `{"userType":"Super"}`, "username", "proxy"), remoting.Success)
		for name, row := range map[string]struct {
			asker   client
			of      string
			allowed bool
		}{
			"a super user":            {loginWithTLS(t, b, "proxy"), "shop", true},
			"the administrator":       {admin, "shop", true},
			"the administrator's own": {admin, "root", true},
			"the administrator's":     {loginWithTLS(t, b, "proxy"), "root", false},
			"without TLS":             {login(t, b, "root", "secret"), "shop", false},
			"a normal user":           {loginWithTLS(t, b, "shop"), "shop", false},
		} {
			var user struct{ Username, Password string }
			must(t, json.Unmarshal(row.asker.ask(remoting.GetUser, "", "username", row.of).Body, &user))
			if user.Username != row.of || (user.Password == "secret") != (reveals && row.allowed) {
				t.Errorf("%s, with the option %t: %+v", name, reveals, user)
			}
		}
		if list := string(admin.ask(remoting.ListUsers, "").Body); strings.Contains(list, "secret") {
			t.Errorf("the list is %s", list)
		}
	}
}

// The tunnel to the master has TLS, although the client has none.
func TestSlaveRevealsNoPasswordOfItsMaster(t *testing.T) {
	t.Parallel()
	former, master := promotedPair(t, func(o broker.Options) broker.Options {
		o.RevealPasswords = true
		return secured(t, o)
	})
	addUser(t, master, "shop")
	plain := login(t, former, "root", "secret")
	wantCode(t, plain.send("Orders", 0, "opens the tunnel"), remoting.Success)
	waitfor.State(t, "the user without its password", func() (string, bool) {
		user := string(plain.ask(remoting.GetUser, "", "username", "shop").Body)
		return user, strings.Contains(user, "shop") && !strings.Contains(user, "secret")
	})
}
