package broker_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

func TestOperatorHasAbandonedTransactionCheckedAgain(t *testing.T) {
	const abandoned = "TRANS_CHECK_MAX_TIME_TOPIC"
	o := secured(t, broker.Options{})
	o.Transactions = broker.TransactionOptions{Timeout: time.Millisecond, CheckInterval: time.Millisecond, MaxChecks: 1}
	b := begin(t, o)
	c := login(t, b, "root", "secret")
	half := c.half("paid")
	c.awaitEnded(b)
	must(t, b.Close())

	o.Transactions = quickChecks
	b = open(t, secured(t, o))
	var id string
	for v, err := range b.Store().Messages(t.Context(), abandoned, 0, 0) {
		must(t, err)
		id = v.ID()
	}
	recheck := func(c client, topic string) *remoting.Command {
		return c.ask(remoting.ResumeCheckHalfMessage, "", "topic", topic, "msgId", id)
	}
	other := addUser(t, b, "other", "Allow All *", "Deny Update Topic:Orders")
	owner := addUser(t, b, "owner", "Allow Update Topic:Orders")
	wantCode(t, recheck(other, abandoned), remoting.NoPermission)
	wantCode(t, recheck(owner, "Bills"), remoting.InvalidParameter)
	wantCode(t, recheck(owner, abandoned), remoting.Success)
	wantCode(t, recheck(owner, "Orders"), remoting.Success)

	checks := make(chan remoting.Fields, 1)
	producer := shopProducerWith(t, b, remoting.Options{Credentials: root, Handler: func(r *remoting.Request) {
		select {
		case checks <- r.Keep().Fields:
		default:
		}
	}})
	var checked []any
	for _, f := range waitfor.Receive(t, "a check", checks) {
		checked = append(checked, f.Name, f.Value)
	}
	producer.succeeds(producer.endHalf(checked, message.SysFlagCommit, "producerGroup", "shop"))
	wantStored(t, b, "Orders", "paid")
	producer.succeeds(producer.endHalf(half, message.SysFlagCommit))
	wantStored(t, b, "Orders", "paid")
}
