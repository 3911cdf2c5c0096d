package interop

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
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
	waitfor.True(p, "the slave has all messages", follows)
	// A master finds a RocketMQ slave after some seconds, in which a consumer could read everything.
	waitfor.True(p, "the master suggests the slave", func() bool {
		return p.realMaster || field(pull(p, p.master, "probe", topic, 0, 0), "suggestWhichBrokerId") == "1"
	})
	p.copy()

	gophers := goRead(p, p.names, topic, "gophers", 2*time.Millisecond)
	waitfor.AtLeast(p, "the Go client reads from the slave", 1, func() int { return delivered(p, p.slave) })
	gophers.each.Store(int64(time.Second))
	others := delivered(p, p.slave) + 256 // the Go client buffers at most 256 messages
	read(stays)
	read(ends)
	waitfor.AtLeast(p, "the Java client reads from the slave", others+1, func() int { return delivered(p, p.slave) })
	p.copy()
	p.kill()
	gophers.each.Store(int64(2 * time.Millisecond))
	p.Log("messages read when the master is killed: ", got(p, stays), got(p, ends), gophers.got())
	waitfor.Equal(p, "one consumer has read all messages", first, func() int { return got(p, ends) })
	waitfor.True(p, "the slave has its progress", committed(p.slave, ends))
	java(p, "end", ends)
	readAll := func() bool {
		return got(p, stays) == int(sender.sent.Load()) && gophers.got() == int(sender.sent.Load())
	}
	waitfor.True(p, "the other consumers have read all messages", readAll)
	p.Log("messages, duplicates, longest pause in ms: ", java(p, "progress", stays))

	p.restart(false)
	waitfor.Equal(p, "the lag at the master of the consumer that has ended", 0, func() int64 {
		return holds(p, p.master, topic) - progressOf(p, p.master, topic, ends)
	})
	waitfor.True(p, "the consumers have returned to the master", func() bool {
		before := delivered(p, p.slave)
		for range 3 {
			sender.send(topic, 1)
			waitfor.True(p, "a message is read", readAll)
		}
		return delivered(p, p.slave) == before
	})
	waitfor.True(p, "the master has the progress", committed(p.master, stays))
	waitfor.True(p, "the slave has the new messages", follows)
	_, twice := gophers.counts()
	p.Log("messages, duplicates: ", counts(p, stays), "; duplicates of the Go client: ", twice)
	if p.realMaster {
		waitfor.Equal(p, "the progress that the slave has not copied", 0, func() int64 {
			return progressOf(p, p.master, topic, stays) - progressOf(p, p.slave, topic, stays)
		})
	}
	java(p, "end", stays)
	must(p, gophers.Shutdown())

	read(ends)
	waitfor.True(p, "the consumer continues after a restart", committed(p.master, ends))
	if c := counts(p, ends); !strings.HasPrefix(c, fmt.Sprint(sender.sent.Load()-first, " ")) {
		p.Errorf("of %d new messages the consumer got (and duplicates) %s", sender.sent.Load()-first, c)
	}
	java(p, "end", ends)
}
