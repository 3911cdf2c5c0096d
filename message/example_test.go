package message_test

import (
	"fmt"
	"net/netip"

	"github.com/warmlog/warmlog/message"
)

// A record is encoded once, completed when its offsets are known, and read in place.
func Example() {
	m := &message.Message{Topic: "orders", QueueID: 2, Tags: "paid", Body: []byte("order 4711")}
	if err := m.Validate(false); err != nil {
		panic(err)
	}
	record := message.AppendRecord(nil, m, netip.MustParseAddrPort("10.0.0.2:10911"), false)
	const queueOffset, physicalOffset, storeTime = 42, 1000, 1700000000000
	message.Stamp(record, queueOffset, physicalOffset, storeTime, false)

	v, err := message.Decode(record)
	if err == nil {
		err = v.CheckAt(physicalOffset)
	}
	fmt.Printf("%s/%d at %d: %s, tag %s, %v\n", v.Topic(), v.QueueID(), v.QueueOffset(), v.Body(), v.Tags(), err)
	// Output: orders/2 at 42: order 4711, tag paid, <nil>
}

// Headers have any bytes. A loop reads them without an allocation, and a result gets a copy.
func ExampleView_Headers() {
	m := &message.Message{Topic: "orders", Headers: []message.Header{
		{Name: "source", Value: []byte("shop")},
		{Name: "span", Value: []byte{0, 1, 0xff}},
	}}
	v, err := message.Decode(message.AppendRecord(nil, m, netip.AddrPort{}, false))
	if err != nil {
		panic(err)
	}
	for name, value := range v.Headers() {
		fmt.Printf("%s: %q\n", name, value) // do not keep name or value
	}

	result := &message.Message{Topic: "bills", Headers: v.CloneHeaders()}
	fmt.Println(result.Topic, len(result.Headers))
	// Output:
	// source: "shop"
	// span: "\x00\x01\xff"
	// bills 2
}
