package raftlease

import (
	"context"
	"io"
	"slices"

	"github.com/hashicorp/raft"
)

// inbox passes the requests of other voters to the main loop of Raft, one at a time. It closes two gaps of that
// library.
//
// The library would handle a heartbeat on the goroutine of its connection, and change its term and role there. If the
// main loop is just writing an entry as the leader, that entry gets the term of another leader, and the logs diverge
// (https://github.com/hashicorp/raft/issues/695). So only the main loop may see a heartbeat.
//
// It also compares a request with its log only, and not with its snapshot. So it refuses entries that follow a snapshot
// if they arrive twice, or if its log has an abandoned entry there. The leader then sends the snapshot again, without
// end (issues 86 and 697). And a snapshot that arrives twice would undo the later entries.
type inbox struct {
	s          *session
	heartbeats chan raft.RPC
	toRaft     chan raft.RPC
}

func newInbox(s *session) inbox {
	return inbox{s: s, heartbeats: make(chan raft.RPC, 1), toRaft: make(chan raft.RPC)}
}

// heartbeat runs on the goroutine of a connection. It confirms the known leader itself, which changes no state. So a
// leader keeps its followers while their main loops wait for a sync.
func (b inbox) heartbeat(rpc raft.RPC) {
	s := b.s
	r, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if ok && s.leader() == voterID(r.ID) && s.raft.CurrentTerm() == r.Term {
		rpc.Respond(&raft.AppendEntriesResponse{Term: r.Term, Success: true}, nil)
		select {
		case b.heartbeats <- raft.RPC{Command: r, RespChan: make(chan raft.RPCResponse, 1)}:
		default: // an earlier one still waits
		}
		return
	}
	select {
	case b.heartbeats <- rpc:
	case <-s.ctx.Done():
	}
}

// run passes requests on until the session ends.
func (b inbox) run(requests <-chan raft.RPC) {
	for {
		var rpc raft.RPC
		select {
		case rpc = <-requests:
		case rpc = <-b.heartbeats:
		case <-b.s.ctx.Done():
			return
		}
		rpc.RespChan <- b.handle(rpc)
	}
}

func (b inbox) handle(rpc raft.RPC) raft.RPCResponse {
	own := &b.s.v.storage.get().raftState
	switch r := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		rpc.Command = afterSnapshot(*r, own.Snapshot.Index)
	case *raft.InstallSnapshotRequest:
		if r.LastLogIndex <= own.Snapshot.Index || own.hasEntry(r.LastLogIndex, r.LastLogTerm) {
			return b.skipSnapshot(r, rpc.Reader)
		}
	}
	return b.call(rpc)
}

// afterSnapshot returns a request without the part that a snapshot covers. That part is committed, so it equals the log
// of each current leader, and needs no comparison.
func afterSnapshot(r raft.AppendEntriesRequest, snapshot uint64) *raft.AppendEntriesRequest {
	// The own entries after those of the request may be abandoned ones, which Raft would commit.
	r.LeaderCommitIndex = min(r.LeaderCommitIndex, r.PrevLogEntry+uint64(len(r.Entries)))
	if r.PrevLogEntry <= snapshot {
		r.PrevLogEntry, r.PrevLogTerm = 0, 0
		r.Entries = slices.DeleteFunc(r.Entries, func(e *raft.Log) bool { return e.Index <= snapshot })
	}
	return &r
}

// skipSnapshot answers a snapshot that has nothing new. Raft still checks the term of its sender, as for a heartbeat.
func (b inbox) skipSnapshot(r *raft.InstallSnapshotRequest, data io.Reader) raft.RPCResponse {
	if _, err := io.Copy(io.Discard, data); err != nil {
		return raft.RPCResponse{Error: err}
	}
	result := b.call(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: r.RPCHeader, Term: r.Term}})
	if answer, ok := result.Response.(*raft.AppendEntriesResponse); ok {
		result.Response = &raft.InstallSnapshotResponse{Term: answer.Term, Success: answer.Success}
	}
	return result
}

// call returns the answer of the main loop.
func (b inbox) call(rpc raft.RPC) raft.RPCResponse {
	answer := make(chan raft.RPCResponse, 1)
	rpc.RespChan = answer
	for toRaft := b.toRaft; ; toRaft = nil {
		select {
		case toRaft <- rpc:
		case result := <-answer:
			return result
		case <-b.s.ctx.Done():
			return raft.RPCResponse{Error: context.Canceled}
		}
	}
}
