package replication

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/fixtures"
)

// recorded calls each with the recorded streams of connections between a RocketMQ master and a RocketMQ slave.
func recorded(f *testing.F, each func(down, up []byte)) {
	f.Helper()
	for name, links := range map[string][]string{"5.3.3-ha": {""}, "5.3.3-ha-live": {"1-", "2-"}} {
		dir := fixtures.Unpack(f, name)
		for _, link := range links {
			down, err := os.ReadFile(filepath.Join(dir, link+"master-to-slave.bin"))
			if err != nil {
				f.Fatal(err)
			}
			up, err := os.ReadFile(filepath.Join(dir, link+"slave-to-master.bin"))
			if err != nil {
				f.Fatal(err)
			}
			each(down, up)
		}
	}
}

// pieces returns a stream in pieces, as TCP may. cuts has their lengths, and is repeated.
type pieces struct {
	b, cuts []byte
	i       int
}

func (p *pieces) next() (b []byte) {
	n := len(p.b)
	if len(p.cuts) > 0 {
		n = min(n, 1+int(p.cuts[p.i%len(p.cuts)]))
		p.i++
	}
	b, p.b = p.b[:n], p.b[n:]
	return b
}

func (p *pieces) Read(b []byte) (int, error) {
	if len(p.b) == 0 {
		return 0, io.EOF
	}
	return copy(b, p.next()), nil
}

// simpleBodies is a simple implementation of bodyReader for a complete stream. It returns the log from the physical
// offset next on, and whether the stream is invalid.
func simpleBodies(b []byte, segment, next int64) (log []byte, invalid bool) {
	for len(b) >= 12 {
		off, n := int64(binary.BigEndian.Uint64(b)), int64(int32(binary.BigEndian.Uint32(b[8:])))
		b = b[12:]
		if off < 0 || n < 0 || n > 4<<20-12 || next != 0 && off != next {
			return log, true
		}
		if n == 0 {
			continue
		}
		if next == 0 && off%segment != 0 || off/segment != (off+n-1)/segment {
			return log, true
		}
		have := min(n, int64(len(b)))
		log, b, next = append(log, b[:have]...), b[have:], off+have
	}
	return log, false
}

// FuzzRocketMQMaster checks that a slave reads any stream of a master like simpleBodies, in pieces of any size.
func FuzzRocketMQMaster(f *testing.F) {
	recorded(f, func(down, up []byte) {
		down = down[:min(len(down), 20<<10)] // longer ones are slow
		first := int64(binary.BigEndian.Uint64(up))
		f.Add(down, []byte{}, first, int64(64<<10))
		f.Add(down, []byte{0, 10, 200, 11}, first, int64(64<<10))
		f.Add(down, []byte{100}, int64(0), int64(4<<10))
		f.Add(down[12:], []byte{100}, int64(0), int64(64<<10))
	})
	f.Add(appendHead(appendHead(nil, 0, 0), 0, 1), []byte{3}, int64(0), int64(100))
	f.Add(append(append(appendHead(nil, 100, 1), 'a'), append(appendHead(nil, 102, 1), 'b')...), []byte{}, int64(100), int64(1000)) // a gap
	f.Fuzz(func(t *testing.T, b, cuts []byte, next, segment int64) {
		if next < 0 || segment < 1 || segment > 1<<31-1 {
			return
		}
		want, invalid := simpleBodies(b, segment, next)
		r, p := bodyReader{segment: segment, next: next}, &pieces{b: b, cuts: cuts}
		var got []byte
		var err error
		for err == nil && len(p.b) > 0 {
			got, err = r.append(got, p.next())
		}
		if !bytes.Equal(got, want) || invalid != (err != nil) {
			t.Fatalf("%d bytes of the log, %v; want %d, invalid: %v", len(got), err, len(want), invalid)
		}
		if err != nil && !errors.Is(err, errWire) && !errors.Is(err, errSegmentSize) {
			t.Fatal(err)
		}
	})
}
