package cluster_test

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/cluster"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/certtest"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/raftlease"
)

func TestEachNodeTakesAppendsFromTheFirstStartOn(t *testing.T) {
	bubble.Each(t, map[string]int{"one": 1, "three": 3, "five": 5}, func(t *testing.T, size int) {
		all := newPeers(t, size).open()
		var want []string
		for _, p := range all {
			placed, err := p.Append(t.Context(), text(p.options.Self))
			if want = append(want, p.options.Self); err != nil || placed.Replicas < size/2 {
				t.Fatalf("%d slaves have the message: %v", placed.Replicas, err)
			}
		}
		for _, p := range all {
			p.has(want...)
		}
	})
}

func TestReaderAtASlaveSeesEachAppendAfterSync(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openThree(t)
		all[0].machine.SetFault(all[2].machine, memnet.Fault{Rate: 100 << 10}) // the log takes longer than an answer
		for i := range int64(20) {
			_, err := all[i%2].Append(t.Context(), &message.Message{Topic: topic, Body: make([]byte, 8<<10)})
			must(t, errors.Join(err, all[2].Sync(t.Context())))
			if end, err := all[2].Store().QueueEnd(t.Context(), topic, 0); end != i+1 {
				t.Fatalf("after %d appends the queue ends at %d: %v", i+1, end, err)
			}
		}
	})
}

func TestForwardedMessageKeepsItsFields(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openThree(t)
		m := &message.Message{
			Topic: topic, Body: make([]byte, 700<<10), Tags: "t", Keys: "a b", Flag: -7, BornTimestamp: 5,
			Headers: []message.Header{{Name: "h\xff", Value: []byte{0, 1}}}, ReconsumeTimes: 2,
			Properties: []message.Property{{Name: "p", Value: "\xfe"}}, PreparedTransactionOffset: 9,
		}
		must(t, m.BornHost.UnmarshalText([]byte("[2001:db8::1]:80")))
		for _, p := range all[:2] {
			_, err := p.Append(t.Context(), m)
			must(t, err)
		}
		var copies []message.Message
		for v, err := range all[0].Store().Messages(t.Context(), topic, 0, 0) {
			must(t, errors.Join(err, v.Check()))
			copied := message.Message{
				Body: slices.Clone(v.Body()), Flag: v.Flag(), BornTimestamp: v.BornTimestamp(), BornHost: v.BornHost(),
				ReconsumeTimes: v.ReconsumeTimes(), PreparedTransactionOffset: v.PreparedTransactionOffset(),
			}
			for name, value := range v.Properties().All() {
				property := message.Property{Name: string(name), Value: string(value)}
				copied.Properties = append(copied.Properties, property)
			}
			copies = append(copies, copied)
		}
		// A copy of the forwarded record does not get the name of its call.
		own, forwarded := &copies[0], &copies[1]
		encode := func(m *message.Message) []byte { return message.AppendRecord(nil, m, m.BornHost, true) }
		if len(forwarded.Properties) != len(own.Properties)+1 || !slices.Equal(encode(own), encode(forwarded)) {
			t.Errorf("the properties are %q and %q", own.Properties, forwarded.Properties)
		}
	})
}

func TestRefusalsOfTheMasterKeepTheirKind(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p, ctx := openThree(t)[1], t.Context()
		p.send("a", 1)
		_, err := p.Put(ctx, warmlog.PutOptions{ExpectedEnd: new(int64(7))}, text("b"))
		if conflict, ok := errors.AsType[*warmlog.ConflictError](err); !ok || conflict.End != 1 {
			t.Errorf("a wrong end gives %v", err)
		}
		crowded := text("b")
		crowded.Tags = strings.Repeat("t", message.MaxProperties-25)
		huge := &message.Message{Topic: topic, Body: make([]byte, 600<<10)}
		for name, ms := range map[string][]*message.Message{
			"nil": {nil}, "reserved": {{Topic: warmlog.JournalTopic}}, "crowded": {crowded},
			"huge": slices.Repeat([]*message.Message{huge}, 100_000),
		} {
			if _, err := p.Put(ctx, warmlog.PutOptions{}, ms...); !errors.Is(err, warmlog.ErrInvalid) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if err := p.Trim(ctx, "none", 0, 1); !errors.Is(err, warmlog.ErrUnknownQueue) {
			t.Errorf("the trim of an unknown queue gives %v", err)
		}
		if err := p.ChangeTopic(ctx, "none", addQueue); !errors.Is(err, node.ErrUnknownTopic) {
			t.Errorf("the change of an unknown topic gives %v", err)
		}
		p.has("a0")
	})
}

func TestCallbackMayCallTheNode(t *testing.T) {
	bubble.Each(t, map[string]int{"master": 0, "slave": 1}, func(t *testing.T, caller int) {
		all := openThree(t)
		p, ended := all[caller], make(chan error, 1)
		p.PutAsync(t.Context(), warmlog.PutOptions{}, func([]warmlog.Appended, error) {
			p.PutAsync(t.Context(), warmlog.PutOptions{}, nil, text("b"))
			_, err := p.Append(t.Context(), text("c"))
			if ended <- errors.Join(err, p.Sync(t.Context())); p.Close() == nil {
				t.Error("Close has waited for its caller")
			}
		}, text("a"))
		must(t, waitfor.Receive(t, "the callback", ended))
		time.Sleep(expiry) // a second Close would wait in a way that stops the clock
		p.close()
		all[2].has("a", "b", "c")
	})
}

func TestFirstStartWaitsForAllPeers(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := newPeers(t, 3)
		all[:2].open()
		ctx, cancel := context.WithTimeout(t.Context(), expiry)
		defer cancel()
		if _, err := all[0].Append(ctx, text("early")); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("an append returns %v", err)
		}
		all[2].open()
		all[1].has(all[0].send("a", 1)...)
	})
}

// restore replaces the directory of a node with a backup, and closes the node.
func (p *peer) restore() {
	backup := p.t.TempDir()
	must(p.t, p.Store().Snapshot(p.t.Context(), backup))
	p.close()
	p.dir = backup
}

func TestOneIntactLogIsEnough(t *testing.T) {
	bubble.Each(t, map[string]func(peers){
		"backup of the master": func(all peers) { all[0].restore(); all[1:].lose() },
		"backup of a slave":    func(all peers) { all[2].restore(); all[:2].lose() },
		"backups of all":       func(all peers) { all[0].restore(); all[1].restore(); all[2].restore() },
		"volume of a slave":    func(all peers) { all[2].close(); all[:2].lose() },
	}, func(t *testing.T, disaster func(peers)) {
		all := openThree(t)
		want := all[1].send("old", 5)
		all.settled()
		disaster(all)
		want = append(want, all.open()[0].send("new", 1)...)
		for _, p := range all {
			p.has(want...)
		}
	})
}

func TestVolumeThatReturnsAfterANewStartIsRefusedAndKept(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openThree(t)
		old := all[0].send("old", 5)
		all.settled().close()
		volume := all[0].dir
		for _, p := range all {
			p.dir = t.TempDir()
		}
		want := all.open()[1].send("new", 1)
		all.settled()
		all[0].close()
		all[0].dir = volume
		all[0].open()
		waitfor.True(t, "the fault", func() bool {
			return slices.ContainsFunc(all[0].Status().Replication.Faults, func(f replication.Fault) bool {
				return f.Name == "refused"
			})
		})
		all[1].has(append(want, all[1].send("more", 1)...)...)

		all.close()
		all[1].wipe()
		all[2].wipe()
		must(t, os.RemoveAll(filepath.Join(volume, "voter")))
		all.open()[2].has(old...)
	})
}

func TestLongerListGrowsTheGroup(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := newPeers(t, 5)
		list := all[0].options.Peers
		var want []string
		for _, size := range []int{1, 3, 5} {
			for _, p := range slices.Backward(all[:size]) {
				if p.options.Peers = list[:size]; p.Node != nil {
					p.close()
				}
				p.open()
			}
			want = append(want, all[size-1].send(list[size-1], 2)...)
			group := all[:size].settled()
			group.awaitVotes()
			if acks := group[0].Replication().Acks(); acks != size/2 {
				t.Errorf("appends at %d nodes wait for %d slaves", size, acks)
			}
		}
		all[:2].lose()
		all[4].has(append(want, all[3].send("last", 1)...)...)
	})
}

func TestLoneNodeMayChangeItsAddress(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		first, second := newPeers(t, 1)[0], newPeers(t, 1)[0]
		want := first.open().send("old", 1)
		first.close()
		second.dir = first.dir
		second.open().has(want...)
	})
}

func TestLoneNodeBecomesACluster(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := newPeers(t, 3)
		lone, err := node.Open(t.Context(), all[1].dir, node.Options{Store: all[1].options.Node.Store})
		must(t, err)
		_, err = lone.Append(t.Context(), text("old"))
		must(t, errors.Join(err, lone.Close()))
		all.open()[0].has("old")
	})
}

// openWired opens a node with separate ports for its log and its voter. The voter has the address Self.
func (p *peer) openWired(isFirst bool) (closeAll func()) {
	return p.openWrapped(isFirst, func(l *raftlease.Lease) replication.Lease { return l })
}

// openWrapped is openWired with a change of the lease.
func (p *peer) openWrapped(isFirst bool, wrap func(*raftlease.Lease) replication.Lease) (closeAll func()) {
	o := p.options.Node
	r := &o.Replication
	r.Secret, r.Name, r.Init = p.options.Secret, p.options.Self, isFirst
	lease, err := raftlease.Open(raftlease.Options{
		Voters: p.options.Peers, Listen: p.options.Self, Dir: filepath.Join(p.dir, "voter"),
		Security: r.Security, Network: r.Network,
	})
	must(p.t, err)
	host, _, _ := net.SplitHostPort(p.options.Self)
	r.Listen, r.Lease, o.ClientAddress, o.Forward = host+":1", wrap(lease), host+":2", true
	n, err := node.Open(p.t.Context(), p.dir, o)
	must(p.t, err)
	p.Node, closeAll = n, func() { must(p.t, errors.Join(n.Close(), lease.Close())) }
	p.t.Cleanup(closeAll)
	return closeAll
}

func TestGroupMovesToOnePortNodeByNode(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := newPeers(t, 3)
		var closers []func()
		for i, p := range all {
			closers = append(closers, p.openWired(i == 0))
		}
		want := all[0].send("wired", 1)
		for i, p := range all {
			all.settled()
			closers[i]()
			want = append(want, all[(i+1)%3].send("during", 1)...)
			want = append(want, p.open().send("moved", 1)...)
		}
		all.settled()[1].has(want...)
	})
}

// The voters tell a first leader of the node with the backup, which no option names.
func TestHandWiredFirstLeaderCopiesTheBackupOfAnother(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openThree(t)
		want := all[0].send("old", 5)
		all.settled()
		all[2].restore()
		all[:2].lose()
		for _, p := range slices.Backward(all) {
			p.openWired(true)
		}
		all[0].has(want...)
	})
}

func TestNodesShareARealPort(t *testing.T) {
	t.Parallel()
	authority := certtest.Issue(t, nil, "authority", time.Hour, time.Hour)
	secure := certtest.Issue(t, authority, "node", time.Hour, time.Hour).Config(authority)
	for name, config := range map[string]*tls.Config{"plain": nil, "TLS": secure} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addresses := []string{testport.Address(t), testport.Address(t), testport.Address(t)}
			var all peers
			for _, self := range addresses {
				o := cluster.Options{Self: self, Peers: addresses, TLS: config, Secret: []byte("sixteen bytes or more")}
				all = append(all, &peer{t: t, dir: t.TempDir(), options: o})
			}
			all.open()
			silent, err := net.Dial("tcp", addresses[0])
			must(t, err)
			defer silent.Close()
			all[0].has(slices.Concat(all[0].send("a", 1), all[1].send("b", 1), all[2].send("c", 1))...)
		})
	}
}

func TestOpenNamesTheWrongOption(t *testing.T) {
	const self, other = "192.0.2.1:7000", "192.0.2.2:7000"
	secret := []byte("sixteen bytes or more")
	wired := node.Options{Replication: replication.Options{Master: replication.At(other)}}
	for want, o := range map[string]cluster.Options{
		"Options.Self is \"\"":        {},
		"Options.Self is \":7000\"":   {Self: ":7000"},
		"Options.Self is \"0.0.0.0:1": {Self: "0.0.0.0:1"},
		"not one HOST:PORT":           {Self: self, Peers: []string{self + "," + other}},
		"Peers has no address":        {Self: self, Peers: []string{"", " ", ""}},
		"twice":                       {Self: self, Peers: []string{self, " " + self}},
		"lacks " + self:               {Self: self, Peers: []string{other}},
		"cannot reach":                {Self: "localhost:7000", Peers: []string{"localhost:7000", other}},
		"must have at least 16":       {Self: self, Secret: []byte("short")},
		"Secret":                      {Self: self, Peers: []string{self, other, ""}},
		"Self and Peers replace":      {Self: self, Secret: secret, Node: wired},
	} {
		dir := t.TempDir()
		_, err := cluster.Open(t.Context(), dir, o)
		if files, _ := os.ReadDir(dir); err == nil || !strings.Contains(err.Error(), want) || len(files) > 0 {
			t.Errorf("the error is %v instead of %q, and %d files were made", err, want, len(files))
		}
	}
}

func TestFailedOpenFreesThePort(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p := newPeers(t, 1)[0]
		p.options.Node.SaveInterval = -1
		if _, err := cluster.Open(t.Context(), p.dir, p.options); err == nil {
			t.Fatal("the node is open")
		}
		p.options.Node.SaveInterval = 0
		p.open().has(p.send("a", 1)...)
	})
}
