package fuzz_test

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// FuzzBacklogCache reads a lagging group at the edges of the backlog cache, between truncations, deletions, restarts
// and corruptions of its files. steps has three bytes for each step: its kind and two arguments.
//
//fuzz:short 50x
func FuzzBacklogCache(f *testing.F) {
	storetest.NeedEviction(f, f.TempDir())
	f.Add([]byte{
		stepAppend, 2, 255, stepPass, 0, 0, stepPull, byte(firstOfRun), 4, stepReplace, byte(firstOfRun), 1,
		stepPull, byte(lastOfRun), 1, stepFlip, 0, 0, stepIterate, byte(firstOfRun), 0, stepDelete, 0, 0,
	}, uint8(0))
	random := rand.NewChaCha8([32]byte{3})
	for i := range uint8(len(cacheShapes)) {
		steps := make([]byte, 3*maxCacheSteps)
		_, _ = random.Read(steps)
		f.Add(steps, i)
	}
	f.Fuzz(func(t *testing.T, steps []byte, shape uint8) {
		synctest.Test(t, func(t *testing.T) {
			s := newLaggingSlave(t, cacheShapes[int(shape)%len(cacheShapes)])
			for i := 0; i+2 < min(len(steps), 3*maxCacheSteps); i += 3 {
				s.step(steps[i]%stepKinds, int(steps[i+1]), int(steps[i+2]))
			}
		})
	})
}

// The steps of the target must reach each edge, and the cache must serve the reads there. Otherwise the target would
// only compare the log with the model.
func TestBacklogCacheServesEachEdge(t *testing.T) {
	storetest.NeedEviction(t, t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		s := newLaggingSlave(t, cacheShapes[1])
		s.step(stepAppend, slices.Index(recordSizes, 20_000), 100)
		s.step(stepHole, 2, 0)
		for size := range recordSizes {
			s.step(stepAppend, size, 100)
		}
		s.step(stepPass, 0, 0)
		for kind := range edgeKinds {
			all, before := s.edges(kind), s.hitBytes()
			for i, edge := range all[:min(len(all), 8)] {
				for neighbour := range 3 {
					s.pull(edge, 33*i+neighbour)
				}
			}
			if s.hitBytes() == before {
				t.Errorf("no hit at the %d edges of kind %d", len(all), kind)
			}
		}
	})
}

const maxCacheSteps = 24

// The kinds of steps. The others pull.
const (
	stepAppend  = iota // records of one of recordSizes
	stepPass           // moves all records beyond the horizon
	stepHole           // evicts a record that is not copied yet
	stepReplace        // truncates the log at an edge, and appends other records of the same sizes
	stepFlip           // a byte of a run
	stepDelete         // the oldest segment
	stepRestart
	stepIterate
	stepPull
	stepKinds = 16
)

func (s *laggingSlave) step(kind byte, a, b int) {
	switch kind {
	case stepAppend:
		s.appendSparse(recordSizes[a%len(recordSizes)], s.horizon*int64(1+b)/512)
	case stepPass:
		s.pass()
	case stepHole:
		s.makeHole(a)
	case stepFlip:
		s.flipInRun(a, b)
	case stepDelete:
		s.deleteSegment()
	case stepRestart:
		storetest.Must(s.t, s.store.Close())
		s.open()
		s.settle()
	default:
		if all := s.edges(edgeKind(a) % edgeKinds); len(all) > 0 {
			s.stepAt(all[a/int(edgeKinds)%len(all)], kind, b)
		}
	}
}

func (s *laggingSlave) stepAt(edge message.View, kind byte, arg int) {
	switch kind {
	case stepReplace:
		s.replace(edge.PhysicalOffset() + int64(arg%2)*int64(edge.Size()))
	case stepIterate:
		s.iterate(edge, arg)
	default:
		s.pull(edge, arg)
	}
}

// near returns the queue of a record, and its offset or that of a neighbour.
func (s *laggingSlave) near(edge message.View, choice int) (queue []message.View, offset int64) {
	queue = s.queues[edge.QueueID()]
	offset = max(edge.QueueOffset()+int64(choice%3-1), 0)
	for offset < int64(len(queue)) && queue[offset].PhysicalOffset() < s.logStart() {
		offset++
	}
	return queue, offset
}

// pull makes a few pulls from a record or its neighbour on. The digits of choice select the request.
func (s *laggingSlave) pull(edge message.View, choice int) {
	queue, offset := s.near(edge, choice)
	req := getmessage.Request{
		Group: laggingGroup, Topic: laggingTopic, QueueID: edge.QueueID(), Offset: offset,
		MaxMessages: []int{0, 1, 2, 500}[choice/3%4],
	}
	size := int64(edge.Size())
	req.MaxBytes = []int64{0, 2*size - 1, 2 * size, 1 << 20}[choice/12%4]
	switch choice / 48 {
	case 2:
		req.Group = ""
	case 3, 4:
		req.Filter = getmessage.NewTagFilter(wantedTag, choice/48 == 3)
	}
	var b getmessage.Batch
	defer b.Release()
	for i := 0; i < 4 && req.Offset < int64(len(queue)); i++ {
		rest := queue[req.Offset:]
		mustHit, before := req.Filter == nil && s.isOnlyInCache(rest[0]), s.hitBytes()
		storetest.Must(s.t, s.store.Get(s.t.Context(), &req, &b))
		s.compareBatch(&req, &b, rest)
		if mustHit && s.hitBytes() == before {
			s.t.Fatalf("%+v: a run has the record at %d, but the pull has read the log", req, rest[0].PhysicalOffset())
		}
		req.Offset = b.NextOffset
	}
}

// compareBatch checks the answer to a request. rest has the records of its queue, from the requested one on.
func (s *laggingSlave) compareBatch(req *getmessage.Request, b *getmessage.Batch, rest []message.View) {
	passed := b.NextOffset - req.Offset
	if passed < 1 || passed > int64(len(rest)) || len(b.Corrupt) > 0 {
		s.t.Fatalf("%+v: %v, next %d, corrupt %v; %d are left", req, b.Status, b.NextOffset, b.Corrupt, len(rest))
	}
	want := slices.DeleteFunc(slices.Clone(rest[:passed]), func(v message.View) bool {
		return req.Filter != nil && tagAt(v.QueueOffset()) != wantedTag
	})
	got := b.Records()
	if !slices.EqualFunc(got, want, func(a, b message.View) bool { return bytes.Equal(a.Raw(), b.Raw()) }) {
		s.t.Fatalf("%+v: its %d records differ from the %d of the model", req, len(got), len(want))
	}
	hasTooMany := req.MaxMessages > 0 && len(got) > req.MaxMessages
	isTooLarge := req.MaxBytes > 0 && len(got) > 1 && b.Bytes > req.MaxBytes
	if hasTooMany || isTooLarge {
		s.t.Fatalf("%+v: the batch has %d records and %d bytes", req, len(got), b.Bytes)
	}
}

// iterate reads a queue from a record or its neighbour to the end.
func (s *laggingSlave) iterate(edge message.View, choice int) {
	queue, offset := s.near(edge, choice)
	for v, err := range s.store.Messages(s.t.Context(), laggingTopic, edge.QueueID(), offset) {
		storetest.Must(s.t, err)
		if offset >= int64(len(queue)) || !bytes.Equal(v.Raw(), queue[offset].Raw()) {
			s.t.Fatalf("the record at %d is not message %d of the model", v.PhysicalOffset(), offset)
		}
		offset++
	}
	if offset != int64(len(queue)) {
		s.t.Fatalf("the messages end at %d, want %d", offset, len(queue))
	}
}
