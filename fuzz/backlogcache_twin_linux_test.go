package fuzz_test

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// cachedRun is a file of the backlog cache, as backlogcache/run.go describes it.
type cachedRun struct {
	path   string
	blocks [][]message.View
	// limits are the positions in the file at which each block and the directory begin, and its size.
	limits []int64
}

// parseRun reads the directory of a run, which follows its last record, and divides the records into blocks.
func parseRun(path string, b []byte) cachedRun {
	const entrySize, inBlockSize = 60, 48
	var records []message.View
	for v, err := message.Decode(b); err == nil; v, err = message.Decode(b) {
		records, b = append(records, v), b[v.Size():]
	}
	r, at := cachedRun{path: path}, int64(0)
	for entry := range slices.Chunk(b, entrySize) {
		r.limits = append(r.limits, at)
		n := 0
		for end := at + int64(binary.BigEndian.Uint32(entry[inBlockSize:])); at < end; n++ {
			at += int64(records[n].Size())
		}
		r.blocks, records = append(r.blocks, records[:n]), records[n:]
	}
	r.limits = append(r.limits, at, at+int64(len(b)))
	return r
}

// readRuns reads the runs that no step has spoiled. Each of their records must be one that the log has now.
func (s *laggingSlave) readRuns() {
	paths, err := filepath.Glob(filepath.Join(layout.Store(s.dir).BacklogCache(), "*"))
	storetest.Must(s.t, err)
	s.runs = nil
	for _, path := range paths {
		content, err := os.ReadFile(path)
		storetest.Must(s.t, err)
		if bytes.Equal(content, s.spoiled[path]) {
			continue
		}
		r := parseRun(path, content)
		for _, v := range slices.Concat(r.blocks...) {
			queue := s.queues[v.QueueID()]
			isInLog := v.QueueOffset() < int64(len(queue)) && v.PhysicalOffset() >= s.logStart()
			if !isInLog || !bytes.Equal(v.Raw(), queue[v.QueueOffset()].Raw()) {
				s.t.Fatalf("%s has a record at %d that the log lacks", path, v.PhysicalOffset())
			}
		}
		s.runs = append(s.runs, r)
	}
}

// flipInRun changes a bit at one of the limits in a run, or near it.
func (s *laggingSlave) flipInRun(which, where int) {
	if len(s.runs) == 0 {
		return
	}
	r := s.runs[which%len(s.runs)]
	const inBody = 88
	at := r.limits[where/4%len(r.limits)] + []int64{0, -1, 45, inBody}[where%4]
	storetest.Flip(s.t, r.path, min(max(at, 0), r.limits[len(r.limits)-1]-1), which%8)
	content, err := os.ReadFile(r.path)
	storetest.Must(s.t, err)
	s.spoiled[r.path] = content
	s.readRuns()
}

// copied returns the physical offsets of the records in the intact runs.
func (s *laggingSlave) copied() map[int64]bool {
	all := map[int64]bool{}
	for _, r := range s.runs {
		for _, v := range slices.Concat(r.blocks...) {
			all[v.PhysicalOffset()] = true
		}
	}
	return all
}

// isOnlyInCache reports whether a reader must get a record from an intact run.
func (s *laggingSlave) isOnlyInCache(v message.View) bool {
	return s.copied()[v.PhysicalOffset()] && !s.isResident(v)
}

// edgeKind is a kind of records at which the cache can go wrong.
type edgeKind int

const (
	firstOfRun edgeKind = iota // in the order of the log
	lastOfRun
	firstOfBlock // unless that is the first block of its run
	lastOfBlock  // unless that is the last one
	largerThanBlock
	firstOfSegment // in its queue
	lastOfSegment
	inHole // a record that is in no run, although its neighbours in the queue are
	edgeKinds
)

// edges returns the records of a kind.
func (s *laggingSlave) edges(kind edgeKind) (all []message.View) {
	if kind >= firstOfSegment {
		return s.queueEdges(kind)
	}
	byPlace := func(a, b message.View) int { return cmp.Compare(a.PhysicalOffset(), b.PhysicalOffset()) }
	for _, r := range s.runs {
		switch kind {
		case firstOfRun:
			all = append(all, slices.MinFunc(slices.Concat(r.blocks...), byPlace))
		case lastOfRun:
			all = append(all, slices.MaxFunc(slices.Concat(r.blocks...), byPlace))
		}
		for i, block := range r.blocks {
			switch {
			case kind == firstOfBlock && i > 0, kind == largerThanBlock && block[0].Size() > cacheBlock:
				all = append(all, block[0])
			case kind == lastOfBlock && i < len(r.blocks)-1:
				all = append(all, block[len(block)-1])
			}
		}
	}
	return all
}

// queueEdges is edges for the kinds that depend on the neighbours of a record in its queue.
func (s *laggingSlave) queueEdges(kind edgeKind) (all []message.View) {
	copied := s.copied()
	for _, queue := range s.queues[:fillerQueue] {
		for i := 1; i+1 < len(queue); i++ {
			before, at, after := queue[i-1].PhysicalOffset(), queue[i].PhysicalOffset(), queue[i+1].PhysicalOffset()
			isEdge := map[edgeKind]bool{
				firstOfSegment: before/s.segment != at/s.segment,
				lastOfSegment:  after/s.segment != at/s.segment,
				inHole:         copied[before] && !copied[at] && copied[after],
			}
			if isEdge[kind] {
				all = append(all, queue[i])
			}
		}
	}
	return all
}
