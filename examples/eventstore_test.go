package examples

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// event is an append that the event store has acknowledged.
type event struct {
	stream, version int // before the append
	id              string
}

// streamURL names a stream with characters that a key cannot have, or that the event store uses in its keys.
func streamURL(address string, stream int) string {
	return fmt.Sprint(address, "/streams/", url.PathEscape("user \x01/"), stream)
}

func (e event) sendTo(ctx context.Context, address string) (status int, answer string) {
	return call(ctx, "POST", fmt.Sprintf("%s?version=%d&id=%s", streamURL(address, e.stream), e.version, e.id), e.id)
}

// send repeats the append of an event at the nodes in turn until one accepts or rejects it, or ctx ends.
func (e event) send(ctx context.Context, p *trio) (status int, answer string) {
	for at := e.version % len(p.http); ctx.Err() == nil; at = (at + 1) % len(p.http) {
		status, answer = e.sendTo(ctx, p.http[at])
		if status != 0 && status != http.StatusServiceUnavailable {
			break
		}
		wake.Pause(ctx, time.Duration(at)*5*time.Millisecond)
	}
	return status, answer
}

func TestEventStoreKeepsEachEventOnceAcrossKills(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	const streams, writers = 2, 4 // the writers of a stream compete for each version
	p := startTrio(t, "eventstore")
	var (
		acknowledged     [writers][]event
		count, conflicts atomic.Int64
		stop             atomic.Bool
		running          sync.WaitGroup
	)
	t.Cleanup(running.Wait)
	for writer := range writers {
		running.Go(func() {
			for try, version := 0, 0; !stop.Load() && t.Context().Err() == nil; try++ {
				e := event{writer % streams, version, fmt.Sprintf("writer%d-%d", writer, try)}
				switch status, answer := e.send(t.Context(), p); {
				case status == http.StatusOK && answer == fmt.Sprint(version+1):
					acknowledged[writer] = append(acknowledged[writer], e)
					count.Add(1)
					version++
				case status == http.StatusConflict:
					conflicts.Add(1)
					version = e.reread(t.Context(), p)
				default:
					t.Errorf("%+v: status %d, %s", e, status, answer)
					return
				}
			}
		})
	}
	p.crash(func() int { return int(count.Load()) })
	stop.Store(true)
	waitfor.Return(t, "the writers", running.Wait)
	if conflicts.Load() == 0 {
		t.Error("the writers have not competed")
	}

	// Each request has got an answer, so the streams must have the acknowledged events and no others.
	var want [streams]map[int]string
	for stream := range want {
		want[stream] = map[int]string{}
	}
	for _, events := range acknowledged {
		for _, e := range events {
			if other, taken := want[e.stream][e.version]; taken {
				t.Fatalf("%+v has the version of %s", e, other)
			}
			want[e.stream][e.version] = e.id
			status, answer := e.send(t.Context(), p) // as if the first answer was lost
			if status != http.StatusOK || answer != fmt.Sprint(e.version+1) {
				t.Fatalf("the retry of %+v: status %d, %s", e, status, answer)
			}
		}
	}
	for stream, ids := range want {
		var list strings.Builder
		for version := range len(ids) {
			fmt.Fprintf(&list, "%d %q\n", version+1, ids[version])
		}
		for _, address := range p.http {
			waitfor.Equal(t, "the events at "+address, list.String(), func() string {
				_, answer := call(t.Context(), "GET", streamURL(address, stream), "")
				return answer
			})
		}
	}
}

// reread returns the version of an event's stream, as far as a node shows it. That can be out of date.
func (e event) reread(ctx context.Context, p *trio) (version int) {
	for _, address := range p.http {
		if status, list := call(ctx, "GET", streamURL(address, e.stream), ""); status == http.StatusOK {
			version = max(version, strings.Count(list, "\n"))
		}
	}
	return version
}

// fillStreams lets 64 writers add some events to each of a number of new streams. Each node must accept every request.
func fillStreams(t testing.TB, p *trio, streams, events int) {
	var next atomic.Int64
	var writers sync.WaitGroup
	for range 64 {
		writers.Go(func() {
			for stream := int(next.Add(1) - 1); stream < streams && !t.Failed(); stream = int(next.Add(1) - 1) {
				for version := range events {
					e := event{stream, version, fmt.Sprint(stream, "-", version)}
					if status, answer := e.sendTo(t.Context(), p.http[(stream+version)%3]); status != http.StatusOK {
						t.Errorf("%+v: status %d, %s", e, status, answer)
					}
				}
			}
		})
	}
	writers.Wait()
}

// awaitStream waits until a node lists the events that fillStreams has added to a stream.
func awaitStream(t testing.TB, address string, stream, events int) {
	var want strings.Builder
	for version := range events {
		fmt.Fprintf(&want, "%d \"%d-%d\"\n", version+1, stream, version)
	}
	waitfor.Equal(t, "the events at "+address, want.String(), func() string {
		_, answer := call(t.Context(), "GET", streamURL(address, stream), "")
		return answer
	})
}

func TestEventStoreKeepsAVersionForEachStreamOfAQueue(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	const streams, events = 200, 3
	p := startTrio(t, "eventstore")
	fillStreams(t, p, streams, events)
	for stream := range streams {
		awaitStream(t, p.http[stream%3], stream, events)
	}
	for _, c := range []struct {
		event
		node, status int
	}{
		{event{7, 0, "7-0"}, 0, http.StatusOK}, // a retry after later events
		{event{7, 0, "late"}, 0, http.StatusConflict},
		{event{7, events + 1, "early"}, 0, http.StatusConflict},
		{event{streams, 1, "unknown"}, 0, http.StatusConflict},
		{event{7, -1, "negative"}, 0, http.StatusBadRequest},
		{event{7, events, "7-3"}, 1, http.StatusOK},
		{event{7, events, "7-3"}, 2, http.StatusOK}, // a retry at another node
		{event{7, events, "late"}, 0, http.StatusConflict},
	} {
		if status, answer := c.sendTo(t.Context(), p.http[c.node]); status != c.status {
			t.Errorf("%+v: status %d, %s", c, status, answer)
		}
	}
	awaitStream(t, p.http[1], 7, events+1)
	if queues := storetest.Open(t, p.dirs[0], warmlog.Options{ReadOnly: true}).Queues(); len(queues) > 20 {
		t.Errorf("%d streams have %d queues", streams, len(queues))
	}
}

// The example of release 0.7 has spread the same events over 16 queues, and has kept no table.
func TestEventStoreContinuesStreamsWithoutAVersionInItsTable(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	dir, address := t.TempDir(), testport.Address(t)
	store := storetest.Create(t, dir, warmlog.Options{})
	for version, id := range []string{"7-0", "7-1"} {
		_, err := store.Append(t.Context(), &message.Message{
			Topic: "events", QueueID: 5, Keys: fmt.Sprint("user+%01%2F7/", version+1), Body: []byte(id),
			Properties: []message.Property{{Name: "id", Value: id}},
		})
		must(t, err)
	}
	must(t, store.Close())
	run(t, exec.Command(build(t, "eventstore"), "-dir", dir, "-http", address, "-self", testport.Address(t)))
	testproc.AwaitListener(t, address)
	for _, c := range []struct {
		event
		status int
	}{
		{event{7, 0, "late"}, http.StatusConflict},
		{event{7, 1, "7-1"}, http.StatusOK}, // a retry
		{event{7, 3, "early"}, http.StatusConflict},
		{event{7, 2, "7-2"}, http.StatusOK},
		{event{7, 2, "late"}, http.StatusConflict},
		{event{7, 3, "7-3"}, http.StatusOK},
	} {
		if status, answer := c.sendTo(t.Context(), address); status != c.status {
			t.Errorf("%+v: status %d, %s", c, status, answer)
		}
	}
	awaitStream(t, address, 7, 4)
}

// BenchmarkEventStore creates streams with one event each. It also reports the memory of a node, and the time from
// its kill until it accepts an event again.
func BenchmarkEventStore(b *testing.B) {
	transport := http.DefaultTransport.(*http.Transport)
	defer func(before int) { transport.MaxIdleConnsPerHost = before }(transport.MaxIdleConnsPerHost)
	transport.MaxIdleConnsPerHost = 64
	p := startTrio(b, "eventstore")
	post(b, p.http[0]+"/streams/first?version=0&id=first", "") // waits for the election
	b.ResetTimer()
	fillStreams(b, p, b.N, 1)
	b.StopTimer()
	if status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.pids[0])); err == nil { // only Linux has it
		_, line, _ := strings.Cut(string(status), "RssAnon:")
		var kib float64
		_, err := fmt.Sscan(line, &kib)
		must(b, err)
		b.ReportMetric(kib/1024, "anonymous-MiB")
	}
	p.kill[0]()
	killed := time.Now()
	p.start(0)
	post(b, streamURL(p.http[0], 0)+"?version=1&id=0-1", "0-1")
	b.ReportMetric(time.Since(killed).Seconds(), "restart-s")
	awaitStream(b, p.http[1], 0, 2)
}
