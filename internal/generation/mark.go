package generation

// Mark is the place of a reader after a pull. The zero value matches no request.
type Mark struct {
	Generation *Generation // nil: the queue was unknown
	From, Next int64       // the pull has covered the queue offsets between these
	// Abandoned is the offset of an earlier generation that the reader was moved from, until the reader gets an answer.
	// A caller whose pull has timed out may ask for it again. 0: none.
	Abandoned int64
}

// Names reports whether the mark belongs to a queue.
func (m *Mark) Names(topic string, id int32) bool {
	return m.Generation != nil && m.Generation.id == id && m.Generation.topic == topic
}

// Continues reports whether a pull at an offset continues where the marked one has ended.
func (m *Mark) Continues(offset int64) bool { return offset == m.Next || m.isAbandoned(offset) }

// Covers is like Continues, and also accepts a pull that repeats messages of the marked one.
func (m *Mark) Covers(offset int64) bool {
	return offset >= m.From && offset <= m.Next || m.isAbandoned(offset)
}

func (m *Mark) isAbandoned(offset int64) bool { return offset == m.Abandoned && offset > m.Next }

// Rewind returns the offset at which a pull continues whose offset the mark covers.
func (m *Mark) Rewind(offset int64) int64 { return m.Generation.Rewind(min(offset, m.Next)) }

// RequestMark is the mark of a request. It has no exported name that the request would inherit.
type RequestMark struct{ last Mark }

func (m *RequestMark) ownMark() *Mark { return &m.last }

// Request is a *getmessage.Request.
type Request interface{ ownMark() *Mark }

// MarkOf returns the mark of a request.
func MarkOf(r Request) *Mark { return r.ownMark() }

// Marks are the marks of the pulls with one batch. They serve a caller that makes a new request for each pull.
type Marks struct {
	last   Mark
	others map[queueName]Mark
}

type queueName struct {
	topic string
	id    int32
}

// maxMarks limits the queues that a batch remembers. A caller with more queues has to reuse its requests.
const maxMarks = 4096

func (m *Marks) ownMarks() *Marks { return m }

// Batch is a *getmessage.Batch.
type Batch interface{ ownMarks() *Marks }

// Last returns the mark of the last pull with a batch.
func Last(b Batch) *Mark { return &b.ownMarks().last }

// Forget makes the next Get with a batch take its offset literally. It is for a batch that several readers share.
func Forget(b Batch) { *Last(b) = Mark{} }

// Recall returns the mark that a batch has for a queue. It saves the last mark if that belongs to another queue.
func Recall(b Batch, topic string, id int32) Mark { return b.ownMarks().recall(topic, id) }

func (m *Marks) recall(topic string, id int32) Mark {
	if m.last.Names(topic, id) {
		return m.last
	}
	found := m.others[queueName{topic, id}]
	if g := m.last.Generation; g != nil {
		name := queueName{g.topic, g.id}
		if _, known := m.others[name]; m.others == nil || !known && len(m.others) >= maxMarks {
			m.others = map[queueName]Mark{}
		}
		m.others[name] = m.last
	}
	return found
}
