package commitlog

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/reserve"
)

// demand is the space that an append takes in the log.
type demand struct {
	here, next int64 // bytes in the current segment and in the next one, without blanks
	mapped     bool  // they will be copied into mappings
}

// makeRoomLocked does everything that can fail for lack of space: it reserves disk space for the records in the current
// segment and, if they do not fit, in the next one, and for their queue entries. mapped is set if they will be copied
// into mappings.
func (a *Appender) makeRoomLocked(records []Record, mapped bool) error {
	left := a.leftLocked()
	here, total := int64(0), int64(0)
	for i := range records {
		total += int64(len(records[i].Data))
		if total+framing.BlankSize > a.log.SegmentSize() {
			const format = "%w: %d bytes in %d records, segments of %d"
			return fmt.Errorf(format, ErrTooLarge, total, i+1, a.log.SegmentSize())
		}
		if total+framing.BlankSize <= left {
			here = total
		}
	}
	if total == 0 {
		return nil
	}
	space := a.prepared.space
	space.SetFollowing(false)
	cost, access := a.entryCostLocked(records), records[0].Access
	if cost > 0 {
		space.Charge(a.mu.pos+total, cost)
		// An append that may use the reserve goes on, because it serves to free space.
		if err := space.ChargeFiles(a.entryFilesLocked(records)); err != nil && access == reserve.None {
			space.Cancel()
			return err
		}
	}
	err := a.provideWithLocked(access, demand{here: here, next: total - here, mapped: mapped})
	if err != nil && cost > 0 {
		space.Cancel()
	}
	return err
}

// entryCostLocked returns the disk space that a checkpoint will need for the queue entries of records.
func (a *Appender) entryCostLocked(records []Record) (cost int64) {
	for i := range records {
		if next := records[i].Queue; next != nil {
			cost += a.prepared.space.EntryCost(*next)
			*next++ // for later records of the same queue
		}
	}
	unnumber(records)
	return cost
}

// entryFilesLocked returns the files that a checkpoint will create for the queue entries of records.
func (a *Appender) entryFilesLocked(records []Record) (files reserve.Files) {
	for i := range records {
		if next := records[i].Queue; next != nil {
			a.prepared.space.CountFiles(&files, *next, records[i].Data)
			*next++
		}
	}
	unnumber(records)
	return files
}

// unnumber moves the next offset of each record's queue back by one.
func unnumber(records []Record) {
	for i := range records {
		if next := records[i].Queue; next != nil {
			*next--
		}
	}
}

// makeRawRoomLocked is makeRoomLocked for the valid bytes of another log that continue this one, as far as they belong
// into one segment. If that is the next one, it enters it.
func (a *Appender) makeRawRoomLocked(access reserve.Access, b []byte) error {
	d := demand{here: min(int64(len(b)), a.leftLocked())}
	if d.here == 0 {
		d.next = min(int64(len(b)), a.log.SegmentSize())
	}
	b = b[:d.here+d.next]
	space := a.prepared.space
	space.SetFollowing(true)
	cost, files := space.RawCost(b)
	if cost > 0 {
		space.Charge(a.mu.pos+int64(len(b)), cost)
		if err := space.ChargeFiles(files); err != nil && access == reserve.None {
			space.Cancel()
			return err
		}
	}
	err := a.provideWithLocked(access, d)
	if err != nil && cost > 0 {
		space.Cancel()
	}
	if err == nil && d.next > 0 {
		a.enterLocked()
	}
	return err
}

// provideLocked reserves the space of an append that must leave the reserve intact.
func (a *Appender) provideLocked(d demand) error {
	if !a.prepared.space.IsSecured() {
		if err := a.secureLocked(d); err != nil {
			return err
		}
	}
	err := a.reserveLocked(d)
	if err != nil && errors.Is(err, ErrNoSpace) {
		a.reclaimLocked(d)
		err = a.reserveLocked(d)
	}
	return err
}

// provideWithLocked reserves the space of an append that may have access to the reserve.
func (a *Appender) provideWithLocked(access reserve.Access, d demand) error {
	space := a.prepared.space
	if !a.mayTakeLocked(access, d) {
		// This also refills the reserve, if the disk has space again. The append may then take from it after all.
		if err := a.provideLocked(d); err == nil || !errors.Is(err, ErrNoSpace) || !a.mayTakeLocked(access, d) {
			return err
		}
	}
	err := a.reserveLocked(d)
	if errors.Is(err, ErrNoSpace) {
		a.reclaimLocked(d)
		err = space.SpendOnAppend(access, func() error { return a.reserveFreedLocked(d) })
	}
	if err == nil {
		space.SecureEntriesWith(access)
	}
	return err
}

// mayTakeLocked reports whether the part of the reserve that an append has access to suffices for it.
func (a *Appender) mayTakeLocked(access reserve.Access, d demand) bool {
	if access == reserve.None {
		return false
	}
	bytes := d.here + d.next
	if cur := a.mu.cur; cur != nil {
		bytes -= max(0, cur.Base+cur.reserved.Load()-a.mu.pos)
	}
	return a.prepared.space.Admits(access, bytes)
}

// secureLocked makes the reserve hold its need. On a full disk, the segments give up space that an append leaves.
func (a *Appender) secureLocked(d demand) error {
	space := a.prepared.space
	err := space.Secure()
	if errors.Is(err, ErrNoSpace) && space.DropSlack() {
		err = space.Secure()
	}
	if !errors.Is(err, ErrNoSpace) {
		return err
	}
	keepNext := d.next + framing.BlankSize
	surplus := a.prepared.nextSurplus(keepNext) + a.surplusLocked(d)
	lacks := space.Lacks()
	if surplus == 0 || surplus+fsutil.Free(a.log.dir) < lacks {
		return err
	}
	for _, n := range [...]int64{lacks, surplus} { // a file system may need more than the blocks themselves
		if n -= a.prepared.trimNext(keepNext, n); n > 0 && a.mu.cur != nil {
			a.mu.cur.trim(a.keepLocked(d), n)
		}
		a.settleFreed()
		if err = space.Secure(); !errors.Is(err, ErrNoSpace) {
			break
		}
	}
	return err
}

// reclaimLocked frees the space that is allocated for later, because an append has found none.
func (a *Appender) reclaimLocked(d demand) {
	a.prepared.space.DropSlack()
	freed := a.prepared.trimNext(d.next+framing.BlankSize, fsutil.Unlimited)
	if surplus := a.surplusLocked(d); surplus > 0 {
		a.mu.cur.trim(a.keepLocked(d), fsutil.Unlimited)
		freed += surplus
	}
	if freed > 0 {
		a.settleFreed()
	} else {
		_ = fsutil.SettleUsage(a.log.dir) // other files may have been deleted
	}
}

// settleFreed waits until freed blocks can be used: ext4 and btrfs must commit first. Errors show in the next attempt.
func (a *Appender) settleFreed() {
	_ = fsutil.SyncDir(a.log.dir)
	_ = fsutil.SettleUsage(a.log.dir)
}

// keepLocked returns the bytes of the current segment that are in use after an append.
func (a *Appender) keepLocked(d demand) int64 {
	return a.mu.pos - a.mu.cur.Base + d.here + framing.BlankSize
}

// surplusLocked returns the disk space of the current segment that an append leaves unused.
func (a *Appender) surplusLocked(d demand) int64 {
	if a.mu.cur == nil {
		return 0
	}
	return a.mu.cur.surplus(a.keepLocked(d))
}

// reserveLocked reserves space for bytes of records in the current segment and in the next one, each with a blank.
func (a *Appender) reserveLocked(d demand) error {
	if a.leftLocked() > 0 { // there is at least the blank that ends the segment
		if err := a.readyLocked(a.mu.cur, a.keepLocked(d), d.mapped); err != nil {
			return err
		}
	}
	if d.next == 0 {
		return nil
	}
	w, err := a.prepared.segment(a.nextBaseLocked(), d.next+framing.BlankSize)
	if err != nil {
		return err
	}
	return a.readyLocked(w, d.next+framing.BlankSize, d.mapped)
}

// reserveFreedLocked is reserveLocked with space that the reserve has freed for it. It may take the last bytes of the
// disk.
func (a *Appender) reserveFreedLocked(d demand) error {
	a.prepared.takesSpare.Store(true)
	defer a.prepared.takesSpare.Store(false)
	return a.reserveLocked(d)
}

// readyLocked prepares the first n bytes of a segment for writes, or for stores into the mapping.
func (a *Appender) readyLocked(w *segmentWriter, n int64, mapped bool) error {
	if mapped {
		return a.prepared.ready(w, w.Base+min(n, w.Size))
	}
	return w.reserve(n)
}

// Room reserves disk space for n bytes of records, as [Appender.Append] does, and returns the error of that. If n is
// larger than a segment, it reserves a full one.
func (a *Appender) Room(n int64) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.Failed(); err != nil {
		return err
	}
	n = min(n, a.log.SegmentSize()-framing.BlankSize)
	if n+framing.BlankSize <= a.leftLocked() {
		return a.provideLocked(demand{here: n})
	}
	return a.provideLocked(demand{here: a.leftLocked(), next: n})
}

// failDisk latches an error if it means that the disk or its file system is out of service.
func (a *Appender) failDisk(err error) error {
	if errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EIO) {
		return a.fail(err)
	}
	return reserve.Classified(err)
}
