package replication

import (
	"bytes"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// piped returns the inbox of a trusted link, and the other end of its connection.
func piped(t *testing.T) (*inbox, net.Conn) {
	ours, theirs := net.Pipe()
	l := newLink(ours, time.Second)
	if err := l.trust(); err != nil {
		t.Fatal(err)
	}
	in := newInbox(l)
	t.Cleanup(func() {
		in.close()
		_ = theirs.Close()
	})
	return in, theirs
}

// filled returns a frame whose content is n times one byte.
func filled(b byte, n int) []byte { return seal(bytes.Repeat([]byte{b}, headSize+n), kindLog) }

// The next frame is received early only after a large one, or while the caller is slow. It overwrites no frame in use.
func TestInboxReadsAheadOnlyIfThatHelps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		steps := []struct {
			size       int
			takes      time.Duration
			readsAhead bool
		}{
			{100, 0, false}, {blockSize, 0, true}, {blockSize, 0, true}, {100, 0, false},
			{100, 500 * time.Millisecond, true}, {100, 0, false}, {blockSize, 0, true},
		}
		in, theirs := piped(t)
		written := make(chan struct{}, len(steps)+1)
		go func() {
			for i := range len(steps) + 1 {
				if _, err := theirs.Write(filled(byte(i), steps[i%len(steps)].size)); err == nil {
					written <- struct{}{}
				}
			}
		}()
		for i, step := range steps {
			_, b, err := in.next()
			time.Sleep(step.takes)
			synctest.Wait()
			if err != nil || !bytes.Equal(b, filled(byte(i), step.size)[headSize:]) {
				t.Fatalf("frame %d has changed, or is missing: %v", i, err)
			}
			if readsAhead := len(written) > i+1; readsAhead != step.readsAhead {
				t.Errorf("frame %d: the next one was received: %v, want %v", i, readsAhead, step.readsAhead)
			}
		}
	})
}

// A slave that cannot send its acknowledgement still gives up the connection with a silent master.
func TestSilenceEndsBlockedAcknowledgement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, theirs := piped(t)
		go func() { _, _ = theirs.Write(filled(0, 100)) }()
		if _, _, err := in.next(); err != nil {
			t.Fatal(err)
		}
		if in.link.send(ack{}.frame()) == nil {
			t.Error("the acknowledgement was sent")
		}
	})
}

// A slave whose log has failed stops reading at once, and can still tell its master why.
func TestInterruptEndsOnlyReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, theirs := piped(t)
		time.AfterFunc(time.Millisecond, in.link.interrupt)
		began := time.Now()
		for range 2 {
			if _, _, err := in.next(); err == nil || time.Since(began) != time.Millisecond {
				t.Errorf("a read has ended after %v with %v", time.Since(began), err)
			}
		}
		go func() { _, _ = theirs.Read(make([]byte, headSize+ackSize)) }()
		if err := in.link.send(ack{}.frame()); err != nil {
			t.Error(err)
		}
	})
}
