package pulls

import (
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/memo"
)

// maxMarks limits the queues that a batch remembers. A caller with more queues has to reuse its requests.
const maxMarks = 4096

func readerOf(req *getmessage.Request) memo.Reader {
	return memo.Reader{Group: req.Group, Topic: req.Topic, QueueID: req.QueueID}
}

// names reports whether a mark belongs to a reader.
func names(m *memo.Mark, r memo.Reader) bool {
	return m.Generation.IsOf(r.Topic, r.QueueID) && m.Group == r.Group
}

// continues reports whether a pull at an offset continues where the marked one has ended.
func continues(m *memo.Mark, offset int64) bool {
	return offset == m.Next || offset == m.Abandoned && offset > m.Next
}

// covers is like continues, and also accepts a pull that repeats messages of the marked one.
func covers(m *memo.Mark, offset int64) bool {
	return continues(m, offset) || offset >= m.From && offset <= m.Next
}

// Move makes a request continue at another offset, without an answer.
func Move(req *getmessage.Request, to int64) {
	req.Offset, req.Mark.From, req.Mark.Next = to, min(req.Mark.From, to), to
}

// Abandon is Move for a request whose offset belongs to an earlier generation.
func Abandon(req *getmessage.Request, to int64) {
	req.Mark.Abandoned = max(req.Mark.Abandoned, req.Mark.From)
	Move(req, to)
}

// Answer records that the reader has received the messages below an offset.
func Answer(req *getmessage.Request, next int64) { req.Mark.Abandoned, req.Mark.Next = 0, next }

// Rewind moves a request back if its queue was deleted or truncated below its offset, and reports whether it did.
func Rewind(req *getmessage.Request) bool {
	to := req.Mark.Generation.Rewind(req.Offset)
	if to == req.Offset {
		return false
	}
	Abandon(req, to)
	return true
}

// Adopt prepares the mark and the offset of a request for a pull. The offset belongs to the generation of the request's
// last pull if it lies within that pull, and else to that of the batch's last pull from the queue if it continues that
// one. Any other offset is the caller's choice, and belongs to the present generation.
func Adopt(req *getmessage.Request, b *getmessage.Batch) {
	own, r := &req.Mark, readerOf(req)
	if names(own, r) && covers(own, req.Offset) {
		own.Borrowed = false
	} else {
		*own = b.Memo.Last
		if !names(own, r) {
			*own = b.Memo.Others[r]
		}
		if !continues(own, req.Offset) {
			*own = memo.Mark{Next: req.Offset}
		}
		own.Group = r.Group
		own.Borrowed = true
	}
	req.Offset = min(req.Offset, own.Next)
	own.From, own.Next = req.Offset, req.Offset
}

// Continuation returns the offset at which a request continues that asks for the end of the last pull with a batch. For
// any other request it returns its offset.
func Continuation(req *getmessage.Request, b *getmessage.Batch) int64 {
	if last := &b.Memo.Last; last.Generation.Ended() && req.Offset == last.Next && names(last, readerOf(req)) {
		return last.Generation.Rewind(req.Offset)
	}
	return req.Offset
}

// Forget makes the next Get with a batch take its offset literally. It is for a batch that several readers share.
func Forget(b *getmessage.Batch) { b.Memo.Last = memo.Mark{} }

// Recall makes the mark of a request's reader the last one, for a Get with a batch that several queues share.
func Recall(req *getmessage.Request, b *getmessage.Batch) {
	r := readerOf(req)
	if names(&b.Memo.Last, r) {
		return
	}
	mark := b.Memo.Others[r]
	delete(b.Memo.Others, r)
	b.Memo.Last.Borrowed = true
	Remember(b, &mark)
}

// Remember makes a mark the last one of a batch.
func Remember(b *getmessage.Batch, mark *memo.Mark) {
	if b.Memo.Last.Borrowed && b.Memo.Last.Generation != nil {
		saveLast(b, mark)
	}
	b.Memo.Last = *mark
}

// saveLast keeps the last mark, unless the next one belongs to the same reader.
func saveLast(b *getmessage.Batch, next *memo.Mark) {
	m := &b.Memo
	r := memo.Reader{Group: m.Last.Group}
	r.Topic, r.QueueID = m.Last.Generation.Queue()
	if names(next, r) {
		return
	}
	if _, known := m.Others[r]; m.Others == nil || !known && len(m.Others) >= maxMarks {
		m.Others = map[memo.Reader]memo.Mark{}
	}
	m.Others[r] = m.Last
}
