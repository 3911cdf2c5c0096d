package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
)

const (
	ringBytes = 32 << 20
	// A frame is a group of records. It begins with its own length and their number, each in four bytes.
	frameHead = 8
	// maxFrames limits how many frames a replica may be behind, and so how many of its answers can wait.
	maxFrames = 1 << 10
)

// floorCluster does the least that a durable append needs, with one group of records at a time. It sends the group to
// all replicas at once, and the second one that has synced it releases the writers. It has no format, checksum or
// election.
type floorCluster struct {
	ctx    context.Context // ends when a replica fails
	fail   context.CancelCauseFunc
	tasks  sync.WaitGroup
	groups groupCommit
	rings  []*ring // the first is the leader's

	own     chan []byte // frames for the leader's ring
	links   []net.Conn  // to the followers
	answers chan int    // has the index of a replica for each frame that it has synced

	// Only the writer of a group uses these counts of frames.
	sent   int
	synced [replicas]int
}

func openFloorCluster(ctx context.Context, p clusterPlace) (replicatedLog, error) {
	c := &floorCluster{own: make(chan []byte, maxFrames), answers: make(chan int, replicas*maxFrames)}
	c.ctx, c.fail = context.WithCancelCause(ctx)
	c.groups.write = c.replicate
	for _, dir := range p.dirs {
		if err := c.startReplica(dir); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

func (c *floorCluster) startReplica(dir string) error {
	r, err := openRing(dir)
	if err != nil {
		return err
	}
	index := len(c.rings)
	c.rings = append(c.rings, r)
	if index == 0 {
		c.tasks.Go(func() { c.fail(c.storeOwn(r)) })
		return nil
	}
	near, far, err := connectedPair()
	if err != nil {
		return err
	}
	c.links = append(c.links, near)
	context.AfterFunc(c.ctx, func() { _, _ = near.Close(), far.Close() }) // ends both tasks
	c.tasks.Go(func() { c.fail(r.follow(far)) })
	c.tasks.Go(func() { c.fail(c.receiveAnswers(near, index)) })
	return nil
}

func (c *floorCluster) storeOwn(r *ring) error {
	for {
		select {
		case frame := <-c.own:
			if err := r.store(frame); err != nil {
				return err
			}
			c.answers <- 0
		case <-c.ctx.Done():
			return nil
		}
	}
}

func (c *floorCluster) receiveAnswers(link net.Conn, index int) error {
	for answers := bufio.NewReader(link); ; c.answers <- index {
		if _, err := answers.ReadByte(); err != nil {
			return err
		}
	}
}

func (c *floorCluster) append(record []byte) error { return c.groups.append([][]byte{record}) }

// replicate returns when two replicas have synced the records, which all have the same size.
func (c *floorCluster) replicate(records [][]byte) error {
	frame := make([]byte, frameHead, frameHead+len(records)*len(records[0]))
	for _, r := range records {
		frame = append(frame, r...)
	}
	binary.BigEndian.PutUint32(frame, uint32(len(frame)))
	binary.BigEndian.PutUint32(frame[4:], uint32(len(records)))
	c.sent++
	c.own <- frame
	for _, link := range c.links {
		if _, err := link.Write(frame); err != nil {
			return errors.Join(err, context.Cause(c.ctx))
		}
	}
	for !c.mayGoOn() {
		select {
		case index := <-c.answers:
			c.synced[index]++
		case <-c.ctx.Done():
			return context.Cause(c.ctx)
		}
	}
	return nil
}

// mayGoOn reports whether two replicas have synced all frames, and the third has room for another one.
func (c *floorCluster) mayGoOn() bool {
	synced := c.synced
	slices.Sort(synced[:])
	return synced[1] == c.sent && c.sent-synced[0] < maxFrames
}

func (c *floorCluster) stored() (counts [replicas]int, err error) {
	for i, r := range c.rings {
		counts[i] = int(r.records.Load())
	}
	return counts, context.Cause(c.ctx)
}

func (c *floorCluster) Close() (err error) {
	c.fail(nil)
	c.tasks.Wait()
	for _, r := range c.rings {
		err = errors.Join(err, r.file.Close())
	}
	return err
}

// A ring is a file that is overwritten again and again. So its syncs need no metadata, and its writes no new pages.
type ring struct {
	file    *os.File
	offset  int64
	records atomic.Int64 // that were synced
}

func openRing(dir string) (*ring, error) {
	f, err := os.Create(filepath.Join(dir, "ring"))
	if err != nil {
		return nil, err
	}
	// Large writes would create large folios, and each sync would then have to process a whole one.
	page := make([]byte, os.Getpagesize())
	for range ringBytes / len(page) {
		if _, err := f.Write(page); err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
	if err := f.Sync(); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &ring{file: f}, nil
}

// store writes the records of a frame, and syncs them.
func (r *ring) store(frame []byte) error {
	records := frame[frameHead:]
	if r.offset+int64(len(records)) > ringBytes {
		r.offset = 0
	}
	if _, err := r.file.WriteAt(records, r.offset); err != nil {
		return err
	}
	r.offset += int64(len(records))
	if err := syscall.Fdatasync(int(r.file.Fd())); err != nil {
		return os.NewSyscallError("fdatasync", err)
	}
	r.records.Add(int64(binary.BigEndian.Uint32(frame[4:])))
	return nil
}

// follow stores the frames of a connection until it fails, and answers each with one byte.
func (r *ring) follow(link net.Conn) error {
	var frame []byte
	for frames := bufio.NewReader(link); ; {
		head, err := frames.Peek(frameHead)
		if err != nil {
			return err
		}
		length := int(binary.BigEndian.Uint32(head))
		frame = slices.Grow(frame[:0], length)[:length]
		if _, err := io.ReadFull(frames, frame); err != nil {
			return err
		}
		if err := r.store(frame); err != nil {
			return err
		}
		if _, err := link.Write(frame[:1]); err != nil {
			return err
		}
	}
}
