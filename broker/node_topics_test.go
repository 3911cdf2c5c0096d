package broker_test

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	embedded "github.com/warmlog/warmlog/node"
)

func TestNodeAndBrokerHaveTheSameTopics(t *testing.T) {
	ctx := t.Context()
	o := embedded.Options{Store: warmlog.Options{SegmentSize: 1 << 20, QueueFileSize: 20_000, IndexEntries: 4096}}
	n, err := embedded.Open(ctx, t.TempDir(), o)
	must(t, err)
	orders := embedded.Topic{Name: "Orders", Queues: 1, Metadata: []byte{0}, MaxAge: time.Hour, MaxMessages: 2}
	must(t, n.CreateTopic(ctx, embedded.Topic{Name: orders.Name}))
	must(t, n.DeleteTopic(ctx, orders.Name)) // its stamp is ahead of the clock
	must(t, n.CreateTopic(ctx, orders))
	must(t, n.CreateTopic(ctx, embedded.Topic{Name: "Deleted"}))
	killed := storetest.CopyRunning(t, n.Store().Dir()) // only its log has the topics
	must(t, n.Close())

	for _, dir := range []string{n.Store().Dir(), killed} {
		b := begin(t, broker.Options{Dir: dir})
		c := connect(t, b)
		wantAges(t, b, "map[Orders:1h0m0s]")
		c.succeeds(c.send("Orders", 0, "a"), c.send("Orders", 0, "b"), c.send("Orders", 0, "c"))
		retain(t, b)
		wantStored(t, b, "Orders", "b", "c")
		c.succeeds(c.setUp("Bills", "+reserve.time=2"), c.ask(remoting.DeleteTopicInBroker, "", "topic", "Deleted"))
		must(t, b.Close())

		n, err := embedded.Open(ctx, dir, o)
		must(t, err)
		all, err := n.Topics(ctx)
		must(t, err)
		find := func(name string) (found embedded.Topic) {
			if i := slices.IndexFunc(all, func(t embedded.Topic) bool { return t.Name == name }); i >= 0 {
				found = all[i]
			}
			return found
		}
		if !reflect.DeepEqual(find("Orders"), orders) || find("Bills").Queues == 0 || find("Deleted").Queues > 0 {
			t.Errorf("the node lists %+v", all)
		}
		// A node of release 0.5 has accepted any queue, and has ignored the attribute.
		_, err = n.Append(ctx, storetest.Message("Bills", 99, 0, 10))
		must(t, err)
		if _, hasAge := n.Store().Retention().TopicMaxAge["Bills"]; hasAge {
			t.Error("the node applies reserve.time")
		}
		must(t, n.Close())
	}
}
