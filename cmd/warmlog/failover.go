package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/typed"
	"github.com/warmlog/warmlog/message"
)

const (
	failoverBody    = 4096 // bytes; the first eight are the message's number
	failoverTimeout = time.Minute
	retryPause      = 5 * time.Millisecond
)

// failoverLoad decides how soon the slow consumer is sent to the slave.
type failoverLoad struct {
	threshold int64         // bytes; the master sends consumers that are farther behind to the slave
	interval  time.Duration // between two messages of the producer
}

// timeout returns how long a phase may wait for the consumer, which may first have to fall behind by the threshold.
func (l failoverLoad) timeout() time.Duration {
	return failoverTimeout + 2*time.Duration(l.threshold/failoverBody)*l.interval
}

// failoverJSON is the last line that demo failover prints with --json.
type failoverJSON struct {
	Sent       int64 `json:"sent"` // acknowledged messages
	Received   int64 `json:"received"`
	Duplicates int64 `json:"duplicates"`
	Lost       int64 `json:"lost"`
	FromMaster int64 `json:"fromMaster"`
	FromSlave  int64 `json:"fromSlave"`
}

func (a *app) demoFailover() *cobra.Command {
	var phase time.Duration
	load := failoverLoad{threshold: 2 << 20, interval: time.Second / 2000}
	cmd := &cobra.Command{
		Use:   "failover",
		Short: "Kill a master while a consumer reads, and count lost messages",
		Long: `failover starts a master and its slave as processes, a producer and a consumer. The
consumer becomes slow, and the master sends it to the slave. The master is killed, and the
consumer reads on from the slave. The master starts again, and the consumer returns to it.

The brokers use free ports of this machine and a temporary directory. The exit code is 1
if a message was lost.`,
		Example: `  warmlog demo failover
  warmlog demo failover --phase 10s --json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if phase <= 0 {
				return misuse{errors.New("--phase must be positive")}
			}
			return a.runFailover(cmd.Context(), phase, load)
		},
	}
	cmd.Flags().Var(typed.Duration(&phase, 3*time.Second), "phase", "minimum duration of each phase")
	a.deprecatedFailoverFlags(cmd, &load)
	return cmd
}

// failover is one run of the demo. Brokers are identified by their id: 0 is the master, 1 the slave.
type failover struct {
	app     *app
	load    failoverLoad
	dir     string
	began   time.Time
	brokers [2]brokerProcess
	sent    atomic.Int64 // acknowledged messages
	slow    atomic.Bool  // the consumer is slower than the producer
	paced   atomic.Bool  // the consumer also waits for the producer, so that it falls behind on a slow machine, too

	mu       sync.Mutex
	received map[uint64]bool // by the number of the message; guarded by mu
	from     [2]int64        // messages by broker; guarded by mu
}

func (a *app) runFailover(ctx context.Context, phase time.Duration, load failoverLoad) (err error) {
	dir, err := os.MkdirTemp("", "warmlog-demo-")
	if err != nil {
		return err
	}
	f := failover{app: a, load: load, dir: dir, began: time.Now(), received: map[uint64]bool{}}
	defer func() {
		f.brokers[0].kill()
		f.brokers[1].kill()
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	for id := range f.brokers {
		if err := f.start(id); err != nil {
			return err
		}
	}
	stopProducer, stopConsumer := background(ctx, f.produce), background(ctx, f.consume)
	defer stopConsumer()
	defer stopProducer()
	if err := f.play(ctx, phase); err != nil {
		return err
	}
	stopProducer()
	_ = f.wait(ctx, 0, func() bool { return f.lost() == 0 }) // after the timeout they are lost
	stopConsumer()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return f.report()
}

// background runs do in a goroutine. The returned function ends it.
func background(ctx context.Context, do func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var done sync.WaitGroup
	done.Go(func() { do(ctx) })
	return func() {
		cancel()
		done.Wait()
	}
}

// play runs the phases. Each ends when the consumer reads from the expected broker.
func (f *failover) play(ctx context.Context, phase time.Duration) error {
	slow := fmt.Sprintf("the consumer becomes slow; when it is %s behind, the master sends it to the slave",
		size(f.load.threshold))
	for _, p := range []struct {
		event string
		begin func() error
		from  int
		paced bool
	}{
		{"the consumer reads from the master", func() error { return nil }, 0, false},
		{slow, func() error {
			f.slow.Store(true)
			return nil
		}, 1, true},
		{"the master was killed; the consumer reads on from the slave", func() error {
			f.brokers[0].kill()
			return nil
		}, 1, false},
		{"the master has started again, and the consumer is fast again", func() error {
			f.slow.Store(false)
			return f.start(0)
		}, 0, false},
	} {
		if err := p.begin(); err != nil {
			return err
		}
		f.printEvent(p.event)
		f.mu.Lock()
		before := f.from[p.from]
		f.mu.Unlock()
		f.paced.Store(p.paced)
		if err := f.wait(ctx, phase, func() bool { return f.from[p.from] > before }); err != nil {
			return err
		}
	}
	f.printEvent("the consumer has returned to the master")
	return nil
}

// wait returns once a condition holds and a time has passed. It calls the condition with mu held.
func (f *failover) wait(ctx context.Context, atLeast time.Duration, condition func() bool) error {
	holds := func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return condition()
	}
	for began := time.Now(); time.Since(began) < atLeast || !holds(); time.Sleep(retryPause) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if time.Since(began) > atLeast+f.load.timeout() {
			return fmt.Errorf("the consumer has received nothing for %v", f.load.timeout())
		}
	}
	return nil
}

// printEvent prints an event.
func (f *failover) printEvent(text string) {
	seconds := time.Since(f.began).Seconds()
	if f.app.json {
		_ = writeJSON(f.app.out, struct {
			Seconds float64 `json:"seconds"`
			Event   string  `json:"event"`
		}{seconds, text})
	} else {
		printf(f.app.out, "%5.1f s  %s\n", seconds, text)
	}
	f.app.flush()
}

// lost returns the number of acknowledged messages that the consumer has not received.
func (f *failover) lost() (n int64) {
	for number := range uint64(f.sent.Load()) {
		if !f.received[number] {
			n++
		}
	}
	return n
}

func (f *failover) report() error {
	r := failoverJSON{Sent: f.sent.Load(), Received: int64(len(f.received)), Lost: f.lost(), FromMaster: f.from[0], FromSlave: f.from[1]}
	r.Duplicates = r.FromMaster + r.FromSlave - r.Received
	var err error
	if f.app.json {
		err = writeJSON(f.app.out, r)
	} else {
		printf(f.app.out, "\n%d messages sent, %d received: %d from the master, %d from the slave; %d duplicates, %d lost\n",
			r.Sent, r.Received, r.FromMaster, r.FromSlave, r.Duplicates, r.Lost)
	}
	if err == nil && r.Lost > 0 {
		err = errReported
	}
	return err
}

// brokerProcess is a broker in a process of its own, so that it can be killed.
type brokerProcess struct {
	cmd *exec.Cmd
	at  servingJSON // set by the first start
}

// start starts a broker, at its former addresses if it has run before.
func (f *failover) start(id int) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	b := &f.brokers[id]
	listen, ha := cmp.Or(b.at.Address, "127.0.0.1:0"), cmp.Or(b.at.HA, "127.0.0.1:0")
	args := []string{"serve", "--disk-limits=0", "--json", "--until-eof", "--dir", filepath.Join(f.dir, strconv.Itoa(id)), "--broker-id", strconv.Itoa(id),
		"--listen", listen, "--ha", ha, "--name-service=", "--threshold", strconv.FormatInt(f.load.threshold, 10),
		"--segment-size", strconv.Itoa(demoSegmentSize)}
	if id != 0 {
		args = append(args, "--master-ha", f.brokers[0].at.HA)
	}
	b.cmd = exec.Command(self, args...)
	var log bytes.Buffer
	b.cmd.Stderr = &log
	if _, err = b.cmd.StdinPipe(); err != nil { // the broker ends when this pipe closes
		return err
	}
	out, err := b.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err = b.cmd.Start(); err != nil {
		return err
	}
	line, err := bufio.NewReader(out).ReadBytes('\n')
	if err == nil && b.at.Address == "" {
		err = json.Unmarshal(line, &b.at)
	}
	if err != nil {
		b.kill()
		return fmt.Errorf("broker %d did not start: %w: %s", id, err, &log)
	}
	return nil
}

// kill ends the broker as a crash does.
func (b *brokerProcess) kill() {
	if b.cmd != nil && b.cmd.Process != nil {
		_ = b.cmd.Process.Kill() // it may have ended
		_ = b.cmd.Wait()         // reports the kill
	}
}

// brokerClient calls one broker at a time.
type brokerClient struct {
	address string
	conn    *remoting.Conn
}

func (c *brokerClient) call(ctx context.Context, address string, code int32, body []byte, fields ...string) (answer *remoting.Command, err error) {
	if c.conn == nil || c.address != address {
		c.close()
		if c.conn, err = remoting.Dial(ctx, address, remoting.Options{}); err != nil {
			c.conn = nil
			return nil, err
		}
		c.address = address
	}
	cmd := &remoting.Command{Code: code, Language: remoting.Go, Version: remoting.Version, Body: body}
	for i := 0; i < len(fields); i += 2 {
		cmd.Fields.Set(fields[i], fields[i+1])
	}
	if answer, err = c.conn.Call(ctx, cmd); err != nil {
		c.close()
	}
	return answer, err
}

func (c *brokerClient) close() {
	if c.conn != nil {
		_ = c.conn.Close()
		c.conn = nil
	}
}

// produce sends numbered messages to the master, each until it is acknowledged.
func (f *failover) produce(ctx context.Context) {
	var c brokerClient
	defer c.close()
	tick := time.NewTicker(f.load.interval)
	defer tick.Stop()
	for ctx.Err() == nil {
		<-tick.C
		body := make([]byte, failoverBody)
		binary.BigEndian.PutUint64(body, uint64(f.sent.Load()))
		answer, err := c.call(ctx, f.brokers[0].at.Address, remoting.SendMessageV2, body, "a", "writers", "b", demoTopic, "c", "TBW102", "d", "1", "e", "0", "f", "0",
			"g", strconv.FormatInt(time.Now().UnixMilli(), 10), "h", "0", "i", "", "j", "0", "k", "false")
		if err == nil && answer.Code == remoting.Success {
			f.sent.Add(1)
		} else {
			time.Sleep(retryPause)
		}
	}
}

// consume reads from the broker that the last answer named, and after an error from the other one.
func (f *failover) consume(ctx context.Context) {
	var c brokerClient
	defer c.close()
	id, next := 0, "0"
	for ctx.Err() == nil {
		answer, err := c.call(ctx, f.brokers[id].at.Address, remoting.PullMessage, nil, "consumerGroup", "readers", "topic", demoTopic, "queueId", "0",
			"queueOffset", next, "maxMsgNums", strconv.Itoa(demoBatch), "sysFlag", "6", "commitOffset", "0", "suspendTimeoutMillis", "1000", "subscription", "*", "subVersion", "0")
		named := ""
		if err == nil {
			named, _ = answer.Fields.Get("suggestWhichBrokerId")
		}
		if named == "" { // the broker is gone, or refuses
			id = 1 - id
			time.Sleep(retryPause)
			continue
		}
		n := f.receive(id, answer.Body)
		next, _ = answer.Fields.Get("nextBeginOffset")
		id, _ = strconv.Atoi(named)
		if f.slow.Load() {
			f.process(ctx, n)
		}
	}
}

// process takes four times as long for n messages as the producer.
func (f *failover) process(ctx context.Context, n int) {
	goal := f.sent.Load() + 4*int64(n)
	time.Sleep(4 * time.Duration(n) * f.load.interval)
	for f.paced.Load() && f.sent.Load() < goal && ctx.Err() == nil {
		time.Sleep(retryPause)
	}
}

// receive counts the messages of an answer.
func (f *failover) receive(id int, records []byte) (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for ; len(records) > 0; n++ {
		v, err := message.Decode(records)
		if err != nil {
			break // the message counts as lost
		}
		f.received[binary.BigEndian.Uint64(v.Body())] = true
		f.from[id]++
		records = records[v.Size():]
	}
	return n
}
