package main

import (
	"cmp"
	"math"
	"strconv"
	"strings"

	"github.com/warmlog/warmlog/message"
)

// id identifies an entry. ms is its time, which never falls within a stream, and seq its queue offset.
type id struct{ ms, seq uint64 }

var maxID = id{math.MaxUint64, math.MaxUint64}

// unknownTime is the time in the ID of a pending entry that can no longer be read. Real times are later.
const unknownTime = 1

func idOf(record *message.View) id {
	return id{uint64(record.BornTimestamp()), uint64(record.QueueOffset())}
}

func (i id) less(k id) bool { return cmp.Or(cmp.Compare(i.ms, k.ms), cmp.Compare(i.seq, k.seq)) < 0 }

// next returns the following ID. No entry has maxID, so that can stand for its own successor.
func (i id) next() id {
	switch {
	case i == maxID:
		return i
	case i.seq == math.MaxUint64:
		return id{i.ms + 1, 0}
	}
	return id{i.ms, i.seq + 1}
}

// parseID parses "ms-seq", or "ms" with a default for seq.
func parseID(text string, seq uint64) id {
	first, second, hasSeq := strings.Cut(text, "-")
	ms, err := strconv.ParseUint(first, 10, 64)
	if hasSeq && err == nil {
		seq, err = strconv.ParseUint(second, 10, 64)
	}
	require(err == nil, "ERR Invalid stream ID specified as stream command argument")
	return id{ms, seq}
}
