package archived

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"math"
	"runtime"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/zstd"
	"github.com/warmlog/warmlog/message"
)

// An object is a series of blocks, and a footer. A block has whole records, and is compressed if that pays.
const (
	// maxBlock limits the records of a block, unless it has only one.
	maxBlock = 256 << 10
	// A block of minBlock bytes ends with its queue. Smaller queues share blocks, which compress better. Topics share
	// only tiny ones, because they have different readers.
	minBlock, minTopicBlock = 24 << 10, 2 << 10
	// minSaving is the part of a block that compression must save. The headers of records with random bodies give
	// less, and would cost each reader a third of its time (BenchmarkArchive).
	minSaving = 8
	// While the blocks of a topic save less, a growing number between two attempts is stored as it is.
	maxUntried = 15
	// footerShare is about the part of an object that its locator and footer take at most.
	footerShare = 32
)

// footer describes an object. It is immutable.
type footer struct {
	key      key
	from, to int64 // physical offsets
	// blocks ends with the locator, which leads from a physical offset to its block. For each record in the order of
	// the log it has two varints: the distance from the record before, and the index of the block.
	blocks []block
	pieces map[Name][]piece
}

type block struct {
	offset, size int64 // in the object
	plainSize    int64 // equal to size unless it is compressed
	hash         ID    // of the stored bytes
}

// piece is consecutive messages of one queue in one block.
type piece struct {
	block, offset, size int64 // bytes within the plain block
	first, next         int64 // queue offsets
	last                int64 // physical offset of the last record
	latest              int64 // the highest store time
}

func (f *footer) code(c *codec) {
	c.numbers(&f.from, &f.to)
	codeList(c, &f.blocks, func(b, before *block) {
		c.numbers(&b.size, &b.plainSize)
		c.id(&b.hash)
		b.offset = before.offset + before.size
		c.require(b.size <= b.plainSize && b.plainSize <= math.MaxInt32)
	})
	c.require(len(f.blocks) > 0)
	var before piece // also of another queue
	codeTable(c, &f.pieces, func(pieces *[]piece) {
		codeList(c, pieces, func(p, _ *piece) {
			c.delta(&p.block, before.block)
			c.numbers(&p.offset, &p.size)
			c.delta(&p.first, before.first)
			c.delta(&p.next, p.first)
			c.delta(&p.last, before.last)
			c.delta(&p.latest, before.latest)
			c.require(p.first < p.next && p.block < int64(len(f.blocks)))
			c.require(!c.isInvalid && p.offset+p.size <= f.blocks[p.block].plainSize)
			before = *p
		})
	})
}

// footer requests the footer of an object.
func (c *Client) footer(r *Root, o *Object) *entry[*footer] {
	k, size, end := r.key(dataFolder, o.Ref), o.footerSize, o.Size
	return c.footers.request(c, k.Ref, func() (*footer, int64, error) {
		f, err := getDescription[footer](c.ctx, c, k, end-size, size)
		if isCorrupt(err) {
			if err = c.Probe(c.ctx, r); err == nil {
				f, err = getDescription[footer](c.ctx, c, k, end-size, size)
			}
		}
		if err != nil {
			return nil, 0, err
		}
		f.key = k
		return f, int64(len(f.pieces)+len(f.blocks)) * rowCost, nil
	})
}

// storeTime returns the store time of a record within the range of the format. No checksum covers it in the log.
func storeTime(v *message.View) int64 { return min(max(v.StoreTimestamp(), 0), maxNumber) }

// Builder collects the messages of an object.
type Builder struct {
	From, To int64 // physical offsets
	Time     int64 // from which the age of the messages counts, in ms since 1970
	// Parts has the queues with a message between From and To, even a removed or corrupt one.
	Parts   map[Name]*Part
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
	*b = Builder{From: from, To: from, Parts: map[Name]*Part{}, records: slices.Grow(b.records[:0], int(size))}
}

// Size returns the bytes of the records.
func (b *Builder) Size() int64 { return int64(len(b.records)) }

// Add copies the next verified message of a queue.
func (b *Builder) Add(p *Part, offset int64, v *message.View) {
	p.messages = append(p.messages, stored{offset, len(b.records)})
	b.records = append(b.records, v.Raw()...)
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
			size, _ := message.Size(b.records[m.at:])
			v := message.ViewOf(b.records[m.at:][:size])
			pieces, o.Latest = p.add(pieces, m.offset, &v), max(o.Latest, storeTime(&v))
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
	runtime.Gosched() // an append that returns from its sync would wait for this processor for up to 10 ms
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

// locate returns the block that a locator names for a physical offset, or -1.
func locate(locator []byte, physical int64) int64 {
	var at place
	for c := (codec{bytes: locator, decodes: true}); !c.isInvalid && at.physical <= physical; {
		c.delta(&at.physical, at.physical)
		if c.numbers(&at.block); at.physical == physical && !c.isInvalid {
			return at.block
		}
	}
	return -1
}

// readBlock reads and verifies the next block of a body. buffer is for its compressed bytes.
func (c *Client) readBlock(body io.Reader, f *footer, i int64, buffer *bytes.Buffer) ([]byte, error) {
	b := f.blocks[i]
	if buffer.Reset(); b.size == b.plainSize {
		buffer = bytes.NewBuffer(make([]byte, 0, min(b.size, maxBlock)+bytes.MinRead))
	}
	n, err := buffer.ReadFrom(io.LimitReader(body, b.size))
	switch c.downloaded.Add(n); {
	case err != nil:
		return nil, err
	case n != b.size || ID(xxhash.Sum64(buffer.Bytes())) != b.hash:
		return nil, c.corruption(f.key, b.offset, fmt.Errorf("%w: checksum mismatch", errCorrupt))
	case b.size == b.plainSize:
		return buffer.Bytes(), nil
	}
	const slack = 64 // lets the decoder copy whole words
	plain, err := c.records.DecodeAll(buffer.Bytes(), make([]byte, 0, b.plainSize+slack))
	if err != nil || int64(len(plain)) != b.plainSize {
		return nil, c.corruption(f.key, b.offset, fmt.Errorf("%w: invalid block", errCorrupt))
	}
	return plain, nil
}
