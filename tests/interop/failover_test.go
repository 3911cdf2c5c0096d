package interop

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// A slow master sends consumers to its slave. They continue there when the master is killed, and return when it is back.
// They lose no message, and their progress is kept. Either broker may be RocketMQ's.
func TestFailOver(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	for name, start := range pairs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			start(t).failOver(name)
		})
	}
}

// failOver runs three consumers. One of the Java client and one of the Go client stay while the master is down. Another one
// of the Java client stops during that time, so that only the slave has its progress.
func (p pair) failOver(name string) {
	const topic, first = "Orders", 1500
	stays, ends := "stays-"+name, "ends-"+name // all pairs share the Java process
	read := func(group string) { java(p, "read", p.names, topic, group, "2", "1000") }
	committed := func(address, group string) func() bool {
		return func() bool {
			java(p, "commit", group)
			return progressOf(p, address, topic, group) == holds(p, address, topic)
		}
	}
	sender := goSend(p, p.names)
	defer sender.Shutdown()
	sender.send(topic, first)
	follows := func() bool { // there are more messages than sent ones if the client has repeated one
		n := holds(p, p.slave, topic)
		return n >= sender.sent.Load() && n == holds(p, p.master, topic)
	}
	await(p, "the slave has all messages", follows)
	// A master finds a RocketMQ slave after some seconds, in which a consumer could read everything.
	await(p, "the master suggests the slave", func() bool {
		return p.realMaster || field(pull(p, p.master, "probe", topic, 0, 0), "suggestWhichBrokerId") == "1"
	})
	p.copy()

	gophers := goRead(p, p.names, topic, "gophers", 2*time.Millisecond)
	await(p, "the Go client reads from the slave", func() bool { return delivered(p, p.slave) > 0 })
	gophers.each.Store(int64(time.Second))
	others := delivered(p, p.slave) + 256 // the Go client buffers at most 256 messages
	read(stays)
	read(ends)
	await(p, "the Java client reads from the slave", func() bool { return delivered(p, p.slave) > others })
	p.copy()
	p.kill()
	gophers.each.Store(int64(2 * time.Millisecond))
	p.Log("messages read when the master is killed: ", got(p, stays), got(p, ends), gophers.got())
	await(p, "one consumer has read all messages", func() bool { return got(p, ends) == first })
	await(p, "the slave has its progress", committed(p.slave, ends))
	java(p, "end", ends)
	readAll := func() bool {
		return got(p, stays) == int(sender.sent.Load()) && gophers.got() == int(sender.sent.Load())
	}
	await(p, "the other consumers have read all messages", readAll)
	p.Log("messages, duplicates, longest pause in ms: ", java(p, "progress", stays))

	p.restart(false)
	await(p, "the master has the progress of the consumer that has ended", func() bool {
		return progressOf(p, p.master, topic, ends) == holds(p, p.master, topic)
	})
	await(p, "the consumers have returned to the master", func() bool {
		before := delivered(p, p.slave)
		for range 3 {
			sender.send(topic, 1)
			await(p, "a message is read", readAll)
		}
		return delivered(p, p.slave) == before
	})
	await(p, "the master has the progress", committed(p.master, stays))
	await(p, "the slave has the new messages", follows)
	_, twice := gophers.counts()
	p.Log("messages, duplicates: ", counts(p, stays), "; duplicates of the Go client: ", twice)
	if p.realMaster {
		await(p, "the slave has copied the progress", func() bool {
			return progressOf(p, p.slave, topic, stays) == progressOf(p, p.master, topic, stays)
		})
	}
	java(p, "end", stays)
	must(p, gophers.Shutdown())

	read(ends)
	await(p, "the consumer continues after a restart", committed(p.master, ends))
	if c := counts(p, ends); !strings.HasPrefix(c, fmt.Sprint(sender.sent.Load()-first, " ")) {
		p.Errorf("of %d new messages the consumer got (and duplicates) %s", sender.sent.Load()-first, c)
	}
	java(p, "end", ends)
}
