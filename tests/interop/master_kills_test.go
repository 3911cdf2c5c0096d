package interop

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// killsOf is the variable with the number of kills in TestMastersKilled. A kill takes about 4 s, and longer with
// a RocketMQ broker. Without the variable the test omits RocketMQ brokers.
const killsOf = "WARMLOG_KILLS"

// load sends and reads with both clients while masters are killed.
type load struct {
	pair
	javas  string // name of the Java clients, unique in the Java process
	sender *goSender
	read   *goReader
	stop   atomic.Bool
	done   sync.WaitGroup
}

const (
	loaded  = "Load"
	gophers = "gophers"
	behind  = 2000 // maximum lag of the readers
)

func (l *load) sent() int {
	n, _ := written(l, l.javas)
	return n + int(l.sender.sent.Load())
}

func (l *load) begin() {
	java(l, "write", l.names, loaded, l.javas)
	l.done.Go(func() {
		for !l.stop.Load() {
			if l.sent() > l.read.got()+behind {
				time.Sleep(time.Millisecond)
				continue
			}
			l.sender.send(loaded, 10)
		}
	})
}

// progress returns the progress of both groups at a broker.
func (l *load) progress(address string) [2]int64 {
	l.Helper()
	return [2]int64{progressOf(l, address, loaded, l.javas), progressOf(l, address, loaded, gophers)}
}

// Masters are killed at random while both clients send and read. No acknowledged message is lost, and the
// progress of a group never falls below that of the slave.
func TestMastersKilled(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	kills, each := 2, map[string]func(testing.TB) pair{"warmlog": startPair}
	if text := os.Getenv(killsOf); text != "" {
		var err error
		kills, err = strconv.Atoi(text)
		must(t, err)
		each = pairs
	}
	for name, start := range each {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := &load{pair: start(t), javas: "javas-" + name}
			l.run(kills)
		})
	}
}

func (l *load) run(kills int) {
	l.sender = goSend(l, l.names)
	defer l.sender.Shutdown()
	l.sender.send(loaded, 1)
	java(l, "read", l.names, loaded, l.javas, "1", "1000")
	l.read = goRead(l, l.names, loaded, gophers, time.Millisecond)
	l.begin()
	for n := range kills {
		more := l.sent() + 1 + rand.IntN(1000)
		waitfor.AtLeast(l, "sent messages", more, l.sent)
		l.kill()
		before := l.progress(l.slave)
		time.Sleep(rand.N(2 * time.Second)) // time without a master
		l.restart(true)
		waitfor.State(l, fmt.Sprint("the master has the progress of the slave: ", before), func() ([2]int64, bool) {
			now := l.progress(l.master)
			return now, now[0] >= before[0] && now[1] >= before[1]
		})
		if n%10 == 9 {
			l.Log("killed, sent, read by Java and Go: ", n+1, l.sent(), counts(l, l.javas), l.read.got())
		}
	}
	java(l, "finish", l.javas)
	l.stop.Store(true)
	l.done.Wait()
	waitfor.Equal(l, "unread messages", [2]int{}, func() [2]int {
		return [2]int{l.sent() - got(l, l.javas), l.sent() - l.read.got()}
	})
	_, twice := l.read.counts()
	l.Logf("%d kills, %d messages; Java client: messages, duplicates, longest pause in ms: %s; Go client: %d duplicates", kills, l.sent(), java(l, "progress", l.javas), twice)

	all := [2]int64{holds(l, l.master, loaded), holds(l, l.master, loaded)}
	defer func() {
		if l.Failed() {
			l.Log("progress at the end: ", all, l.progress(l.master), l.progress(l.slave))
		}
	}()
	waitfor.Equal(l, "the progress at both brokers", [2][2]int64{all, all}, func() [2][2]int64 {
		l.copy()
		return [2][2]int64{l.progress(l.master), l.progress(l.slave)}
	})
	java(l, "end", l.javas)
	must(l, l.read.Shutdown())
	l.kill()
	l.restart(true)
	waitfor.Equal(l, "the progress at the master after a restart", all, func() [2]int64 { return l.progress(l.master) })
}
