package archived

import (
	"cmp"
	"runtime"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/zstd"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/message"
)

// Builder collects the messages of an object.
type Builder struct {
	From, To int64 // physical offsets
	Time     int64 // from which the age of the messages counts, in ms since 1970
	// Parts has the queues with a message between From and To, even a removed or corrupt one.
	Parts map[Name]*Part
	// MayRest reports whether the work on the object may pause. It can be nil.
	MayRest func() bool

	worked  int // bytes since the last rest
	records []byte
}

// Part is a queue in a builder. Its bounds are those of this object alone.
type Part struct {
	Queue
	messages []stored
}

// stored is a message with its place in Builder.records.
type stored struct {
	offset int64
	at     int
}

// Reset empties the builder for about size bytes of the log from a physical offset on.
func (b *Builder) Reset(from, size int64) {
	b.From, b.To, b.Time, b.Parts = from, from, 0, map[Name]*Part{}
	b.records = slices.Grow(b.records[:0], int(size))
}

// Work on an object pauses for restTime after each restBytes. In one piece, it doubles the p99 of appends on a small
// machine (BenchmarkArchiveNeighbours).
const restBytes, restTime = 128 << 10, time.Millisecond

// pace follows the work on a record.
func (b *Builder) pace(v *message.View) {
	if b.worked += len(v.Raw()); b.worked < restBytes {
		return
	}
	if b.worked = 0; b.MayRest != nil && b.MayRest() {
		time.Sleep(restTime)
	} else {
		runtime.Gosched() // an append that returns from its sync would wait for this processor for up to 10 ms
	}
}

// Size returns the bytes of the records.
func (b *Builder) Size() int64 { return int64(len(b.records)) }

// Add copies the next verified message of a queue.
func (b *Builder) Add(p *Part, offset int64, v *message.View) {
	p.messages = append(p.messages, stored{offset, len(b.records)})
	b.records = append(b.records, v.Raw()...)
	b.pace(v)
}

// packer writes the blocks of an object.
type packer struct {
	footer
	encoder         *zstd.Encoder
	data, plain     []byte
	places          []place
	misses, untried int // see maxUntried
}

// place is an entry of the locator.
type place struct{ physical, block int64 }

// pack returns the bytes of an object, and its description without times other than Latest.
func (c *Client) pack(b *Builder, k key) ([]byte, Object, error) {
	p := packer{footer: footer{from: b.From, to: b.To, pieces: map[Name][]piece{}}, encoder: c.encoder}
	p.data = make([]byte, 0, len(b.records)+len(b.records)/footerShare)
	o := Object{Ref: k.Ref, From: b.From, To: b.To}
	topic := ""
	for _, name := range sortedNames(b.Parts) {
		if len(p.plain) >= minBlock || name.Topic != topic && len(p.plain) >= minTopicBlock {
			p.endBlock()
		}
		if name.Topic != topic {
			p.misses, p.untried = 0, 0
		}
		var pieces []piece
		for _, m := range b.Parts[name].messages {
			size, _ := framing.Size(b.records[m.at:])
			v := message.ViewOf(b.records[m.at:][:size])
			pieces, o.Latest = p.add(pieces, m.offset, &v), max(o.Latest, storeTime(&v))
			b.pace(&v)
		}
		if topic = name.Topic; len(pieces) > 0 {
			p.pieces[name] = pieces
		}
	}
	p.addLocator()
	data, err := c.seal(p.data, k, p.code)
	o.Size, o.footerSize = int64(len(data)), int64(len(data)-len(p.data))
	return data, o, err
}

// add adds a message to the open block, and to the pieces of its queue.
func (p *packer) add(pieces []piece, offset int64, v *message.View) []piece {
	if len(p.plain) > 0 && len(p.plain)+len(v.Raw()) > maxBlock {
		p.endBlock()
	}
	open := int64(len(p.blocks))
	if n := len(pieces); n == 0 || pieces[n-1].block != open || pieces[n-1].next != offset {
		pieces = append(pieces, piece{block: open, offset: int64(len(p.plain)), first: offset})
	}
	last := &pieces[len(pieces)-1]
	last.size, last.next = last.size+int64(v.Size()), offset+1
	last.last, last.latest = v.PhysicalOffset(), max(last.latest, storeTime(v))
	p.plain, p.places = append(p.plain, v.Raw()...), append(p.places, place{last.last, open})
	return pieces
}

func (p *packer) endBlock() {
	from, plainSize := len(p.data), len(p.plain)
	if !p.compress() {
		p.data = append(p.data[:from], p.plain...)
	}
	size, hash := len(p.data)-from, ID(xxhash.Sum64(p.data[from:]))
	p.blocks, p.plain = append(p.blocks, block{int64(from), int64(size), int64(plainSize), hash}), p.plain[:0]
}

// compress tries to append the open block in compressed form, and reports whether that pays.
func (p *packer) compress() bool {
	if p.untried > 0 {
		p.untried--
		return false
	}
	limit := len(p.data) + len(p.plain) - len(p.plain)/minSaving
	if p.data = p.encoder.EncodeAll(p.plain, p.data); len(p.data) < limit {
		p.misses = 0
		return true
	}
	p.untried, p.misses = p.misses, min(p.misses+1, maxUntried)
	return false
}

func (p *packer) addLocator() {
	if len(p.plain) > 0 {
		p.endBlock()
	}
	slices.SortFunc(p.places, func(a, b place) int { return cmp.Compare(a.physical, b.physical) })
	c, before := codec{bytes: p.plain}, int64(0)
	for _, one := range p.places {
		c.delta(&one.physical, before)
		c.numbers(&one.block)
		before = one.physical
	}
	p.plain, p.untried = append(c.bytes, 0), 0 // no block is empty
	p.endBlock()
}
