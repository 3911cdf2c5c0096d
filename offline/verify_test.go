package offline_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// eachFlip flips bits in a store that RocketMQ wrote, one at a time, and calls check with what Verify reports. choose
// returns a byte of a file, or an empty path to try again. WARMLOG_SCALE=1 flips ten times as many bits.
func eachFlip(t *testing.T, name string, prepare func(dir string) (choose func(*rand.Rand) (path string, at int64)), check func(path string, at int64, found []*message.CorruptionError) bool) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		dir := filepath.Join(fixtures.Unpack(t, name), "store")
		choose := prepare(dir)
		flips := 50
		if os.Getenv("WARMLOG_SCALE") != "" {
			flips = 500
		}
		rng := rand.New(rand.NewPCG(1, uint64(len(name))))
		for range flips {
			path, at := choose(rng)
			if path == "" {
				continue
			}
			bit := rng.IntN(8)
			storetest.Flip(t, path, at, bit)
			_, found := storetest.Verify(t, dir)
			storetest.Flip(t, path, at, bit)
			if !check(path, at, found) {
				t.Errorf("bit %d of byte %d of %s: %v", bit, at, path, found)
			}
		}
	})
}

// chooseFile returns a random file that matches a pattern, with its content.
func chooseFile(t *testing.T, rng *rand.Rand, pattern ...string) (path string, content []byte) {
	files, err := filepath.Glob(filepath.Join(pattern...))
	must(t, err)
	path = files[rng.IntN(len(files))]
	content, err = os.ReadFile(path)
	must(t, err)
	return path, content
}

// unprotected reports whether no checksum and no other file covers a byte of a record: flags, times, hosts, counters,
// and properties other than tags and keys, unless the whole record has a checksum.
func unprotected(v *message.View, at int64) bool {
	size, properties := int64(v.Size()), int64(len(v.Properties()))
	body := size - properties - 2 - int64(len(v.Topic())) - int64(v.Version()) - int64(len(v.Body()))
	return at >= 16 && at < 20 || at >= 36 && at < body-4 || at >= size-properties ||
		!v.Queued() && (at >= 12 && at < 16 || at >= body+int64(len(v.Body())))
}

func TestVerifyFindsFlippedBitsInTheLog(t *testing.T) {
	long.Slow(t)
	for _, name := range []string{"5.3.3-propcrc", "5.3.3-rich", "4.9.7-rich", "5.3.3-killed", "5.5.0-clean"} {
		var record message.View // with the flipped bit
		var segmentSize int64
		eachFlip(t, name, func(dir string) func(*rand.Rand) (string, int64) {
			var records []message.View
			store := storetest.Open(t, dir, warmlog.Options{})
			defer store.Close()
			for v, err := range store.Records(context.Background(), 0) {
				must(t, err)
				own, err := message.Decode(slices.Clone(v.Raw()))
				must(t, err)
				records = append(records, own)
			}
			segmentSize = store.SegmentSize()
			_, end := store.Bounds()
			return func(rng *rand.Rand) (string, int64) {
				record = records[rng.IntN(len(records))]
				at := rng.Int64N(int64(record.Size()))
				if rng.IntN(2) == 0 {
					at = rng.Int64N(120) % int64(record.Size()) // more often in the header
				}
				base := record.PhysicalOffset() - record.PhysicalOffset()%segmentSize
				if name != "5.3.3-propcrc" && unprotected(&record, at) || name == "5.3.3-killed" && base+segmentSize > end { // a torn tail
					return "", 0
				}
				return filepath.Join(dir, "commitlog", fmt.Sprintf("%020d", base)), record.PhysicalOffset() - base + at
			}
		}, func(path string, _ int64, found []*message.CorruptionError) bool {
			return slices.ContainsFunc(found, func(c *message.CorruptionError) bool {
				// Only the index knows the keys. It is then reported, and names the record.
				return c.File == path && c.Offset == record.PhysicalOffset()%segmentSize || filepath.Base(filepath.Dir(c.File)) == "index"
			})
		})
	}
}

func TestVerifyFindsFlippedBitsInQueues(t *testing.T) {
	long.Slow(t)
	for _, name := range []string{"5.3.3-rich", "4.9.7-clean", "5.3.3-headless"} {
		eachFlip(t, name, func(dir string) func(*rand.Rand) (string, int64) {
			store := storetest.Open(t, dir, warmlog.Options{})
			defer store.Close()
			begin, _ := store.Bounds()
			return func(rng *rand.Rand) (string, int64) {
				path, content := chooseFile(t, rng, dir, "consumequeue/*/*/*")
				at := rng.Int64N(int64(len(content)))
				if e := consumequeue.Decode(content[at-at%20:]); e.Real() && e.Offset < begin {
					return "", 0 // the log no longer has its record
				}
				return path, at
			}
		}, func(path string, at int64, found []*message.CorruptionError) bool {
			return slices.ContainsFunc(found, func(c *message.CorruptionError) bool { return c.File == path && c.Offset == at-at%20 })
		})
	}
}

func TestVerifyFindsFlippedBitsInTheIndex(t *testing.T) {
	long.Slow(t)
	for _, name := range []string{"5.3.3-rich", "4.9.7-rich", "5.5.0-clean"} {
		eachFlip(t, name, func(dir string) func(*rand.Rand) (string, int64) {
			return func(rng *rand.Rand) (string, int64) {
				path, content := chooseFile(t, rng, dir, "index/*")
				entries := 40 + 4*int64((len(content)-40)/84)
				at := rng.Int64N(entries + 20*int64(keyindex.ParseHeader(content).Count))
				switch slot := at - at%4; {
				case at >= entries && at < entries+20: // entry 0 is unused
					return "", 0
				case at >= 8 && at < 16, at >= entries+32 && at < entries+36: // the end timestamp and the first time are not compared
					return "", 0
				case at >= 40 && at < entries && string(content[slot:slot+4]) == "\x00\x00\x00\x00": // a slot without entries is not compared either
					return "", 0
				}
				return path, at
			}
		}, func(path string, _ int64, found []*message.CorruptionError) bool {
			return slices.ContainsFunc(found, func(c *message.CorruptionError) bool { return c.File == path })
		})
	}
}
