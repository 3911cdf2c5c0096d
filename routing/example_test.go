package routing_test

import (
	"fmt"

	"github.com/warmlog/warmlog/routing"
)

// A master has three slaves. A consumer far behind has pulled messages from it, and gets the id of a slave for its next
// pull in the field suggestWhichBrokerId.
func ExampleRules_Answer() {
	master := routing.Broker{ID: routing.MasterID, SlaveRead: true}
	group := routing.Group{BrokerID: routing.MasterID, WhenSlow: routing.AnySlave}
	pull := routing.Pull{Status: routing.Found, Offset: 700, Suggest: true, Next: 1 << 30, End: 9 << 30}
	slaves := []routing.Peer{
		{ID: 1, Alive: true, Readable: true, End: 9 << 30, Zone: "south"},
		{ID: 2, Alive: true, Readable: true, End: 1 << 20, Zone: "north"}, // still copies the log
		{ID: 7, Alive: true, Readable: true, End: 9 << 30, Zone: "north"},
	}
	reader := routing.Reader{Group: "billing", Topic: "Orders", QueueID: 3, Zone: "north"}

	fmt.Println(routing.Rules(0).Answer(master, group, pull, reader, slaves))
	fmt.Println(routing.RocketMQ5(master, group, pull))
	// Output:
	// {0 7}
	// {0 1}
}

// A slave has no new messages, and no connection with its master. With these rules the slave holds the pull, and then
// lets the consumer try the master. With RocketMQ's the consumer would retry without a pause.
func ExampleRules_Answer_slave() {
	slave := routing.Broker{ID: 1, Slave: true, SlaveRead: true}
	pull := routing.Pull{Status: routing.OffsetOverflowOne, Offset: 700}
	master := []routing.Peer{{ID: routing.MasterID, Alive: false}}

	a := routing.Rules(0).Answer(slave, routing.Group{}, pull, routing.Reader{}, master)
	fmt.Println(a.Code == routing.PullNotFound, a.Broker)
	// Output: true 0
}

// A client follows the broker ids in the answers to its pulls.
func ExampleTable() {
	var table routing.Table
	queue := routing.Queue{Topic: "Orders", Broker: "broker-a", ID: 3}
	route := map[int64]string{0: "10.0.0.1:10911", 1: "10.0.0.2:10911"} // of broker-a, by the name service
	const noChoice = -1                                                 // of the user

	target, _ := routing.Find(route, table.Target(queue, noChoice), false)
	fmt.Println(target.Address, "commits progress:", !target.Slave())

	table.Answered(queue, routing.Answer{Code: routing.Success, Broker: 1}) // suggestWhichBrokerId
	target, _ = routing.Find(route, table.Target(queue, noChoice), false)
	fmt.Println(target.Address, "commits progress:", !target.Slave())

	table.Failed(queue, target.ID) // it did not answer
	target, _ = routing.Find(route, table.Target(queue, noChoice), false)
	fmt.Println(target.Address)
	// Output:
	// 10.0.0.1:10911 commits progress: true
	// 10.0.0.2:10911 commits progress: false
	// 10.0.0.1:10911
}
