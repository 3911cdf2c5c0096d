//lint:file-ignore SA1019 this is a program of release 0.1

//nolint:staticcheck // likewise
package nameservice_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/nameservice"
	"github.com/warmlog/warmlog/progress"
)

func TestClientRegistersWithAServer(t *testing.T) {
	l := testport.Listen(t)
	server := nameservice.NewServer(remoting.Options{})
	defer server.Close()
	go func() { _ = server.Serve(l) }() // until Close
	client := nameservice.NewClient(l.Addr().String())
	defer client.Close()
	registration := &nameservice.Registration{Cluster: "c", Name: "a", Address: "m:1",
		Topics: map[string]progress.Topic{"orders": {Perm: 6, ReadQueues: 4, WriteQueues: 4}}}
	if got, err := client.Register(t.Context(), registration); err != nil || got != (nameservice.Registered{}) {
		t.Fatalf("%+v: %v", got, err)
	}
	if list, _ := server.Table.Brokers("orders"); len(list) != 1 || list[0].Addresses[0] != "m:1" {
		t.Errorf("route %+v", list)
	}
}

func TestTableLimitsAndExpiresBrokers(t *testing.T) {
	table, now := nameservice.Table{MaxBrokers: 1}, time.Now()
	if _, err := table.Register(&nameservice.Registration{Name: "a", Address: "a:1"}, now); err != nil {
		t.Fatal(err)
	}
	_, err := table.Register(&nameservice.Registration{Name: "b", Address: "b:1"}, now)
	if !errors.Is(err, nameservice.ErrFull) {
		t.Errorf("a second broker: %v", err)
	}
	if expired := table.Expire(now.Add(nameservice.Expiry + time.Second)); !slices.Equal(expired, []string{"a:1"}) {
		t.Errorf("expired: %v", expired)
	}
}
