package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/textfile"
	"github.com/warmlog/warmlog/message"
)

// interruptible returns a reader of in that fails when ctx ends. A goroutine reads in, because a read from a terminal or
// a pipe cannot be interrupted.
func interruptible(ctx context.Context, in io.Reader) io.Reader {
	r, w := io.Pipe()
	go func() {
		_, err := io.Copy(w, in)
		_ = w.CloseWithError(err) // nil is io.EOF
	}()
	context.AfterFunc(ctx, func() { _ = w.CloseWithError(ctx.Err()) })
	return r
}

// readLine returns the next line without its newline. It is valid until the next call. A line longer than maxLen is a
// [message.ErrInvalid]; reading can continue after it.
func readLine(r *bufio.Reader, maxLen int) ([]byte, error) {
	line, err := r.ReadSlice('\n')
	n := len(line)
	if errors.Is(err, bufio.ErrBufferFull) {
		line = bytes.Clone(line)
	}
	for errors.Is(err, bufio.ErrBufferFull) {
		var part []byte
		part, err = r.ReadSlice('\n')
		if n += len(part); n <= maxLen+1 {
			line = append(line, part...)
		}
	}
	switch {
	case err == nil:
		n--
	case n == 0 || !errors.Is(err, io.EOF):
		return nil, err
	}
	if n > maxLen {
		return nil, fmt.Errorf("%w: the line has %d bytes, limit %d; raise --max-message-size",
			message.ErrInvalid, n, maxLen)
	}
	return line[:n], nil
}

// messageReader turns the lines of an input into messages.
type messageReader struct {
	*inputFlags
	in   *bufio.Reader
	json bool
	note func(text string)

	line  int64           // number of the last line that was read
	noted map[string]bool // each remark is made once
}

func newMessageReader(in io.Reader, flags *inputFlags, isJSON bool, note func(string)) *messageReader {
	return &messageReader{
		inputFlags: flags, in: bufio.NewReaderSize(in, readBuffer), json: isJSON, note: note, noted: map[string]bool{},
	}
}

const readBuffer = 64 << 10

// next returns the next message. Its body is valid until the next call. Reading can continue after a
// [message.ErrInvalid].
func (r *messageReader) next() (message.Message, error) {
	for {
		m := r.defaults
		line, err := r.nextLine()
		m.Body = line
		if err == nil && r.json {
			if len(bytes.TrimSpace(line)) == 0 {
				continue
			}
			err = parseMessage(&m, line)
		}
		if errors.Is(err, errJournal) {
			r.noteOnce("is skipped, as are all records of " + warmlog.JournalTopic +
				": timers, receipts and settings are valid in their own store only")
			continue
		}
		if errors.Is(err, errTableRecord) {
			r.noteOnce("is skipped, as are all records of tables: their versions are valid in their own store only; " +
				"backup copies a store with its tables")
			continue
		}
		if err == nil && r.json && bytes.Contains(line, []byte(`"`+message.PropMultiQueueOffs+`":`)) {
			r.noteOnce("is also in light message queues, which do not get the copy; cat prints it once for each " +
				"queue, and once with --log")
		}
		if err == nil && len(m.Body) > *r.maxBody {
			err = fmt.Errorf("%w: body has %d bytes, limit %d; raise --max-message-size",
				message.ErrInvalid, len(m.Body), *r.maxBody)
		}
		return m, err
	}
}

// nextLine returns the next line, and strips it or remarks on what --strip would remove.
func (r *messageReader) nextLine() ([]byte, error) {
	r.line++
	strip, maxLine := r.strip || r.json, *r.maxBody
	if r.json {
		maxLine = 6*maxLine + 1<<20 // JSON can take six bytes for one of the body
	} else if strip {
		maxLine += len(textfile.Mark + "\r")
	}
	if strip && r.line == 1 && r.mayBeUTF16() {
		r.in = bufio.NewReaderSize(textfile.NewReader(r.in), readBuffer)
	}
	line, err := readLine(r.in, maxLine)
	// Files that were joined can have a mark at the start of any line.
	text, hasMark := bytes.CutPrefix(line, []byte(textfile.Mark))
	text, hasReturn := bytes.CutSuffix(text, []byte{'\r'})
	isText := !r.json && bytes.IndexByte(line, 0) < 0 // in binary data a CR is a byte like any other
	if isText && bytes.IndexByte(text, '\r') >= 0 {
		r.noteOnce("has a carriage return (CR) within it, which stays in the body: only a line feed ends a line")
	}
	if strip {
		return text, err
	}
	isWide := r.line == 1 && (bytes.HasPrefix(line, []byte("\xff\xfe")) || bytes.HasPrefix(line, []byte("\xfe\xff")))
	if hasMark || isWide {
		r.noteOnce("begins with a byte order mark, which stays in the body; --strip removes it")
	}
	if hasReturn && isText {
		r.noteOnce("ends with a carriage return (CR), which stays in the body; --strip removes it")
	}
	return line, err
}

// mayBeUTF16 reports whether the next byte can begin its mark. Other input bypasses the decoder, which would hold a
// short first line back until more input arrives.
func (r *messageReader) mayBeUTF16() bool {
	first, _ := r.in.Peek(1) // the next read repeats an error
	return len(first) > 0 && first[0] >= 0xfe
}

func (r *messageReader) noteOnce(remark string) {
	if !r.noted[remark] {
		r.noted[remark] = true
		r.note(fmt.Sprintf("line %d %s", r.line, remark))
	}
}
