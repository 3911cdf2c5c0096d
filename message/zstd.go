package message

import (
	"bytes"
	"io"
	"sort"

	"github.com/klauspost/compress/zstd"
)

// The format of Zstandard frames is that of RFC 8878, section 3.1.1.
const (
	zstdWindowAt     = 5 // the window descriptor follows the magic number and the frame header descriptor
	zstdBlockHead    = 3
	zstdMaxBlock     = 128 << 10 // decoded bytes
	zstdChecksumSize = 4
	zstdBlockRLE     = 1 // such a block has one byte, whatever its size
)

// minWindow is the window that a Zstandard decoder should support. The usual compression levels need less.
const minWindow = 8 << 20

// zstdDecoder returns a reader of the first limit+1 decompressed bytes of a body, or more.
//
// The decoder allocates the window before the first byte, and a frame of ten bytes can request any size. A streaming
// encoder requests up to 128 MiB for the smallest body. No match reaches back before the beginning of the content, so a
// window of its size gives the same result.
func zstdDecoder(body []byte, limit int64) (r io.Reader, done func(), err error) {
	// The block that crosses the limit is decoded as a whole.
	needed := min(max(limit, minWindow), zstd.MaxWindowSize-zstdMaxBlock) + zstdMaxBlock
	z, err := zstd.NewReader(bytes.NewReader(narrowWindows(body, needed)), zstd.WithDecoderConcurrency(1),
		zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(windowSize(windowDescriptor(needed))))
	if err != nil {
		return nil, nil, &bodyError{err}
	}
	return z, z.Close, nil
}

// narrowWindows returns frames whose windows are not much larger than their content or a limit. It copies the body if
// it has to change it. Invalid bytes are left to the decoder.
func narrowWindows(body []byte, limit int64) []byte {
	copied := false
	for at := int64(0); at < int64(len(body)); {
		var h zstd.Header
		if h.Decode(body[at:]) != nil {
			break
		}
		if h.Skippable {
			at += int64(h.HeaderSize) + int64(h.SkippableSize)
			continue
		}
		end, blocks := skipBlocks(body, at+int64(h.HeaderSize))
		descriptor := windowDescriptor(min(limit, max(blocks, 1)*zstdMaxBlock))
		if h.WindowSize > max(windowSize(descriptor), minWindow) && !h.SingleSegment {
			if !copied {
				body, copied = bytes.Clone(body), true
			}
			body[at+zstdWindowAt] = descriptor
		}
		at = end
		if h.HasCheckSum {
			at += zstdChecksumSize
		}
	}
	return body
}

// skipBlocks returns the position after the last block of a frame, and the number of its blocks.
func skipBlocks(body []byte, at int64) (end, blocks int64) {
	for last := false; !last && at+zstdBlockHead <= int64(len(body)); blocks++ {
		head := int64(body[at]) | int64(body[at+1])<<8 | int64(body[at+2])<<16
		size := head >> 3
		if head>>1&3 == zstdBlockRLE {
			size = 1
		}
		last = head&1 == 1
		at += zstdBlockHead + size
	}
	return at, blocks
}

// windowSize returns the bytes of a window descriptor.
func windowSize(descriptor byte) uint64 {
	base := uint64(1) << (10 + descriptor>>3)
	return base + base/8*uint64(descriptor&7)
}

// windowDescriptor returns the descriptor of the smallest window with at least n bytes.
func windowDescriptor(n int64) byte {
	return byte(sort.Search(0xFF, func(d int) bool { return windowSize(byte(d)) >= uint64(n) }))
}
