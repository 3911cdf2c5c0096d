package message

import (
	"bytes"
	"compress/zlib"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// Errors of [View.DecodedBody].
var (
	// ErrCompression is returned if the compression type in SysFlag is unknown.
	ErrCompression = errors.New("unknown compression type")
	// ErrBodyTooLarge is returned if the decompressed body is larger than the caller's limit.
	ErrBodyTooLarge = errors.New("decoded body exceeds the limit")
)

// DecodedBody returns the body without compression. A body that is not compressed is returned without a copy.
// Otherwise (zlib, LZ4 frame or Zstandard) it is decompressed into the free capacity of dst or a larger
// buffer. limit is the maximum size of the result: without it, a small record could fill the memory.
//
// The errors are [ErrCompression], [ErrBodyTooLarge] and, for a body that cannot be decompressed, an
// [ErrCorrupt].
func (v *View) DecodedBody(dst []byte, limit int64) ([]byte, error) {
	flag := v.SysFlag()
	if flag&SysFlagCompressed == 0 || len(v.Body()) == 0 {
		return v.Body(), nil
	}
	r, done, err := decoder(flag&SysFlagCompressionMask, v.Body(), limit)
	if err != nil {
		return nil, err
	}
	defer done()
	buf := bytes.NewBuffer(dst[:0])
	n, err := buf.ReadFrom(io.LimitReader(r, min(limit, math.MaxInt64-1)+1))
	switch {
	case errors.Is(err, zstd.ErrDecoderSizeExceeded), errors.Is(err, zstd.ErrWindowSizeExceeded), n > limit:
		return nil, fmt.Errorf("%w of %d bytes", ErrBodyTooLarge, limit)
	case err != nil:
		return nil, &bodyError{err}
	}
	return buf.Bytes(), nil
}

// bodyError is an ErrCorrupt with the message of the decompressor.
type bodyError struct{ err error }

func (e *bodyError) Error() string        { return "compressed body: " + e.err.Error() }
func (e *bodyError) Unwrap() error        { return e.err }
func (e *bodyError) Is(target error) bool { return target == ErrCorrupt }

// decoder returns a reader of the decompressed body. The caller calls done at the end.
func decoder(kind int32, body []byte, limit int64) (r io.Reader, done func(), err error) {
	nothing := func() {}
	switch kind {
	case 0, SysFlagZlib: // 0: written by a client that knows only zlib
		z, err := zlib.NewReader(bytes.NewReader(body))
		if err != nil {
			return nil, nil, &bodyError{err}
		}
		return z, nothing, nil
	case SysFlagLZ4:
		return lz4.NewReader(bytes.NewReader(body)), nothing, nil
	case SysFlagZstd:
		return zstdDecoder(body, limit)
	}
	return nil, nil, fmt.Errorf("%w %#x", ErrCompression, kind)
}
