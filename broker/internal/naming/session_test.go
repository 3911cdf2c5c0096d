package naming

import (
	"fmt"
	"maps"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// countingServer is a name server with a configuration. It reports the number of topics of each registration.
func countingServer(t *testing.T, config string) (address string, topics <-chan int) {
	counts := make(chan int, 100)
	s := remoting.NewServer(remoting.Options{Handler: func(r *remoting.Request) {
		answer := &remoting.Command{}
		if r.Code == remoting.GetNameServerConfig {
			answer.Body = []byte(config)
		} else if registration, err := decodeRegistration(&r.Command); err == nil {
			counts <- len(registration.Topics)
		}
		_ = r.Ticket().Answer(answer)
	}})
	return brokertest.Serve(t, s), counts
}

func TestBrokerWithManyTopicsRegistersOnlyChangedOnes(t *testing.T) {
	keeping, toKeeping := countingServer(t, "deleteTopicWithBrokerRegistration=false\n")
	deleting, toDeleting := countingServer(t, "deleteTopicWithBrokerRegistration=true\n")
	var mu sync.Mutex
	topics := map[string]tables.Topic{}
	add := func() {
		mu.Lock()
		defer mu.Unlock()
		topics[fmt.Sprint("T", len(topics))] = tables.Topic{}
	}
	current := func() *Registration {
		mu.Lock()
		defer mu.Unlock()
		version := tables.DataVersion{Counter: int64(len(topics))}
		return &Registration{Name: "b", Address: "127.0.0.1:1", Version: version, Topics: maps.Clone(topics)}
	}
	changes := func(since *Registration) *Registration {
		r := current()
		for i := range since.Version.Counter {
			delete(r.Topics, fmt.Sprint("T", i))
		}
		return r
	}
	for range manyTopics {
		add()
	}
	r := NewRegistrar(RegistrarOptions{Servers: []string{keeping, deleting}, Current: current, Changes: changes})
	defer r.Close()
	for _, counts := range []<-chan int{toKeeping, toDeleting} {
		waitfor.Receive(t, "the first registration", counts)
	}
	// A periodic registration, which is whole, can take the place of a partial one.
	waitfor.True(t, "a registration of one topic", func() bool {
		add()
		r.UpdateTopics()
		if n := waitfor.Receive(t, "a registration", toDeleting); n < manyTopics {
			t.Fatalf("a name server that deletes missing topics has received %d", n)
		}
		return waitfor.Receive(t, "a registration", toKeeping) == 1
	})
	r.Update()
	waitfor.True(t, "a whole registration", func() bool {
		return waitfor.Receive(t, "a registration", toKeeping) > manyTopics
	})
}
