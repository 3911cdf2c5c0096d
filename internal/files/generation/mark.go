package generation

// Mark is the place of a reader after a pull. The zero value matches no request.
type Mark struct {
	Generation *Generation // nil: the queue was unknown
	Group      string
	From, Next int64 // the pull has covered the queue offsets between these

	// abandoned is the offset of an earlier generation that the reader was moved from, until the reader gets an answer.
	// A caller whose pull has timed out may ask for it again. 0: none.
	abandoned int64
	borrowed  bool // the request came without a mark, so the batch has to keep this one
}

// names reports whether the mark belongs to a reader.
func (m *Mark) names(r *Reader) bool {
	g := m.Generation
	return g != nil && g.id == r.QueueID && g.topic == r.Topic && m.Group == r.Group
}

// continues reports whether a pull at an offset continues where the marked one has ended.
func (m *Mark) continues(offset int64) bool {
	return offset == m.Next || offset == m.abandoned && offset > m.Next
}

// covers is like continues, and also accepts a pull that repeats messages of the marked one.
func (m *Mark) covers(offset int64) bool {
	return m.continues(offset) || offset >= m.From && offset <= m.Next
}

// Move records that the reader continues at another offset, without an answer.
func (m *Mark) Move(to int64) {
	m.From = min(m.From, to)
	m.Next = to
}

// Abandon is Move for a reader whose offset belongs to an earlier generation.
func (m *Mark) Abandon(to int64) {
	m.abandoned = max(m.abandoned, m.From)
	m.Move(to)
}

// Answer records that the reader has received the messages below an offset.
func (m *Mark) Answer(next int64) {
	m.abandoned = 0
	m.Next = next
}

// RequestMark is the mark of a request. It has no exported name that the request would inherit.
type RequestMark struct {
	last      Mark
	isOwnRead bool
	isMovable bool
	isRelayed bool
	isWatched bool
	isOfWork  bool
	fetchMode FetchMode
}

func (m *RequestMark) ownMark() *RequestMark { return m }

// Request is a *getmessage.Request.
type Request interface{ ownMark() *RequestMark }

// MarkOf returns the mark of a request.
func MarkOf(r Request) *Mark { return &r.ownMark().last }

// SetOwnRead marks a request that a node or a work queue makes for a group. They move their consumers themselves, so
// the store does not report the read to the table of offsets.
func SetOwnRead(r Request) { r.ownMark().isOwnRead = true }

// IsOwnRead reports whether [SetOwnRead] was called for a request.
func IsOwnRead(r Request) bool { return r.ownMark().isOwnRead }

// SetOfWorkQueue marks a request whose offset is from the state of a work queue.
func SetOfWorkQueue(r Request) { r.ownMark().isOfWork = true }

// IsOfWorkQueue reports whether [SetOfWorkQueue] was called for a request.
func IsOfWorkQueue(r Request) bool { return r.ownMark().isOfWork }

// SetWatched marks the request of a reader that has a watcher of the queue, and waits for that after each batch. The
// store then leaves the rest of the log to the dispatcher, so the MaxOffset of a batch with records can be too low.
func SetWatched(r Request) { r.ownMark().isWatched = true }

// IsWatched reports whether [SetWatched] was called for a request.
func IsWatched(r Request) bool { return r.ownMark().isWatched }

// SetMovable marks the request of a consumer that can be sent to a slave. A master then fetches only expired messages
// for it, and no backlog.
func SetMovable(r Request, isMovable bool) { r.ownMark().isMovable = isMovable }

// IsMovable returns the value of [SetMovable].
func IsMovable(r Request) bool { return r.ownMark().isMovable }

// SetRelayed marks a request that a slave makes for a reader at its master. It must not wait for other readers: a few
// goroutines serve all of them, and the master soon gives up.
func SetRelayed(r Request) { r.ownMark().isRelayed = true }

// IsRelayed reports whether [SetRelayed] was called for a request.
func IsRelayed(r Request) bool { return r.ownMark().isRelayed }

// Marks are the marks of the pulls with one batch. They serve a caller that makes a new request for each pull.
type Marks struct {
	last   Mark
	others map[Reader]Mark
	order  any  // see OrderOf
	missed bool // see SetMissed
}

// Reader names a consumer group in a queue.
type Reader struct {
	Group, Topic string
	QueueID      int32
}

// maxMarks limits the queues that a batch remembers. A caller with more queues has to reuse its requests.
const maxMarks = 4096

func (m *Marks) ownMarks() *Marks { return m }

// Batch is a *getmessage.Batch.
type Batch interface{ ownMarks() *Marks }

// MarksOf returns the marks of a batch.
func MarksOf(b Batch) *Marks { return b.ownMarks() }

// OrderOf returns where a batch keeps its *turns.Order. That package imports getmessage, which imports this one.
func OrderOf(b Batch) *any { return &b.ownMarks().order }

// Forget makes the next Get with a batch take its offset literally. It is for a batch that several readers share.
func Forget(b Batch) { b.ownMarks().last = Mark{} }

// Adopt prepares the mark of a request for a pull, and returns the offset to pull from. The offset belongs to the
// generation of the request's last pull if it lies within that pull, and else to that of the batch's last pull from the
// queue if it continues that one. Any other offset is the caller's choice, and belongs to the present generation.
func (m *Marks) Adopt(own *Mark, r *Reader, offset int64) int64 {
	if own.names(r) && own.covers(offset) {
		own.borrowed = false
	} else {
		*own = m.last
		if !own.names(r) {
			*own = m.others[*r]
		}
		if !own.continues(offset) {
			*own = Mark{Next: offset}
		}
		own.Group = r.Group
		own.borrowed = true
	}
	offset = min(offset, own.Next)
	own.From, own.Next = offset, offset
	return offset
}

// Rewind returns the offset at which a reader continues that asks for the end of the last pull with the batch. It
// returns any other offset unchanged.
func (m *Marks) Rewind(r *Reader, offset int64) int64 {
	if m.last.Generation.Ended() && offset == m.last.Next && m.last.names(r) {
		return m.last.Generation.Rewind(offset)
	}
	return offset
}

// Recall makes the mark of a reader the last one, for a Get with a batch that several queues share.
func (m *Marks) Recall(r *Reader) {
	if m.last.names(r) {
		return
	}
	mark := m.others[*r]
	delete(m.others, *r)
	m.last.borrowed = true
	m.Remember(&mark)
}

// Remember makes a mark the last one.
func (m *Marks) Remember(mark *Mark) {
	if m.last.borrowed && m.last.Generation != nil {
		m.saveLast(mark)
	}
	m.last = *mark
}

// saveLast keeps the last mark, unless the next one belongs to the same reader.
func (m *Marks) saveLast(next *Mark) {
	r := Reader{m.last.Group, m.last.Generation.topic, m.last.Generation.id}
	if next.names(&r) {
		return
	}
	if _, known := m.others[r]; m.others == nil || !known && len(m.others) >= maxMarks {
		m.others = map[Reader]Mark{}
	}
	m.others[r] = m.last
}
