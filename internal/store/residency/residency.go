// Package residency reports which parts of a store are in the page cache, for the command of that name. It reads no
// data and creates no file, so it can run beside a writer, and begin before its store exists.
package residency

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/pagecache"
)

const (
	tailBytes = 64 << 20
	pullBytes = 256 << 10 // the largest batch that RocketMQ reads from memory
)

// Report describes which parts of a store are in the page cache.
type Report struct {
	Dir       string
	Memory    pagecache.Memory
	Threshold int64    // distance from the end of the log, in bytes, up to which RocketMQ's rule assumes residency
	Probers   []Prober // the one for the oldest segment first
	Segments  []File   // by offset
	Queues    []File   // by topic, queue and offset
	// Begin and End are the physical offsets of the log. End includes zeros that a writer has written after
	// its last record, because the file system cannot distinguish them from records.
	Begin, End int64
	Tail       Part // the last 64 MiB
	Within     Part // the part within Threshold
	Pulls      []PullOutlook
	Notes      []string // about files that were ignored, or could not be examined
	Failed     int      // files and directories that could not be examined
}

// Prober is the prober for files with the same owner, mode and file system. The kernel's reports
// depend on these.
type Prober struct {
	Path   string // the first file examined with it
	Prober *pagecache.Prober
}

// File describes the resident parts of a segment or queue file. Sizes are in bytes.
type File struct {
	Path     string
	Topic    string // of a queue file
	ID       int32
	From, To int64 // physical offsets of a segment, queue offsets of a queue file
	Bytes    int64
	Written  int64  // offset after the last written byte, or Bytes if the file system does not report it
	Known    bool   // whether residency can be read
	Why      string // the reason if Known is false
	Resident int64
	// Runs are the resident parts [from, to), in ascending order: physical offsets of a segment, offsets in a queue file.
	Runs [][2]int64
}

// Part describes how much of a part of the log is resident.
type Part struct {
	From, To int64 // physical offsets
	Bytes    int64 // written bytes in the range
	Resident int64
	Known    bool // whether residency can be read for the whole part
}

// All reports whether the whole part is known to be resident.
func (p Part) All() bool { return p.Known && p.Resident == p.Bytes }

// PullOutlook is the expected decision for a pull at one place of the log.
type PullOutlook struct {
	From  string // "beginning", "middle" or "tail"
	Diff  int64  // bytes to the end of the log
	Batch Part   // the range that the pull reads: 256 KiB with the records of all queues
	// ByDistance and ByResidency report whether the pull should read from the slave: by RocketMQ's rule,
	// because Diff is above the threshold, or because Batch is not resident. If residency is unknown, both
	// are equal.
	ByDistance, ByResidency bool
}

// Watch examines one store repeatedly. It tests the system calls for residency only once. It is not
// safe for concurrent use.
type Watch struct {
	dir       string
	threshold *pagecache.Threshold
	probers   map[proberKey]*pagecache.Prober
	list      []Prober
}

type proberKey struct {
	dev      uint64
	uid, gid uint32
	mode     fs.FileMode
}

// NewWatch returns a watch of the store in a directory.
func NewWatch(dir string) (*Watch, error) {
	threshold, err := pagecache.NewThreshold(pagecache.ThresholdOptions{})
	if err != nil {
		return nil, fmt.Errorf("residency of %s: %w", dir, err)
	}
	return &Watch{dir: dir, threshold: threshold, probers: map[proberKey]*pagecache.Prober{}}, nil
}

// Look returns the current residency. It reads no data of the store, so it does not change the result.
func (w *Watch) Look(ctx context.Context) (*Report, error) {
	if _, err := os.ReadDir(w.dir); err != nil {
		return nil, fmt.Errorf("residency: %w", err)
	}
	r := &Report{Dir: w.dir}
	if err := w.threshold.Refresh(); err != nil {
		r.Notes = append(r.Notes, fmt.Sprintf("cannot read the memory limit, using the previous one: %v", err))
	}
	r.Memory, r.Threshold = w.threshold.Memory(), w.threshold.Bytes()
	paths := layout.Store(w.dir)
	r.Segments = w.files(ctx, r, paths.CommitLog())
	for _, s := range r.Segments {
		for i := range s.Runs {
			s.Runs[i][0] += s.From
			s.Runs[i][1] += s.From
		}
	}
	queues, err := consumequeue.List(paths.ConsumeQueue())
	if err != nil {
		r.fail(err)
	}
	slices.SortFunc(queues, func(a, b consumequeue.Named) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.ID, b.ID))
	})
	for _, q := range queues {
		for _, f := range w.files(ctx, r, consumequeue.Dir(paths.ConsumeQueue(), q.Topic, q.ID)) {
			f.Topic, f.ID = q.Topic, q.ID
			f.From, f.To = f.From/consumequeue.EntrySize, f.To/consumequeue.EntrySize
			r.Queues = append(r.Queues, f)
		}
	}
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("residency of %s: %w", w.dir, err)
	}
	r.Probers = w.list
	r.summarize()
	return r, nil
}

func (r *Report) fail(err error) {
	r.Notes = append(r.Notes, err.Error())
	r.Failed++
}

// files examines the files of a directory that are named after an offset, in ascending order. From and To are
// offsets in bytes.
func (w *Watch) files(ctx context.Context, r *Report, dir string) (files []File) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.fail(err)
	}
	for _, e := range entries {
		if ctx.Err() != nil {
			return nil
		}
		path := filepath.Join(dir, e.Name())
		base, ok := layout.ParseFileName(e.Name())
		st, err := os.Stat(path) // follows a link, as the engine does
		switch {
		case errors.Is(err, fs.ErrNotExist): // deleted since it was listed
		case err != nil:
			r.fail(err)
		case st.IsDir() && e.Name() == layout.LogQuarantineName:
		case !ok || !st.Mode().IsRegular() || base > math.MaxInt64-st.Size():
			r.Notes = append(r.Notes, path+": not a file of the store, ignored")
		default:
			f := File{Path: path, From: base, To: base + st.Size(), Bytes: st.Size(), Written: st.Size()}
			if err := w.file(&f, st); err != nil {
				f.Why = err.Error()
				r.fail(err)
			}
			files = append(files, f)
		}
	}
	return files
}

// file reads the residency of one file.
func (w *Watch) file(r *File, st fs.FileInfo) error {
	f, err := os.Open(r.Path)
	if err != nil {
		return err
	}
	defer f.Close()
	r.Written = fsutil.DataEnd(f, r.Bytes)
	p := w.prober(r.Path, st)
	if r.Runs, r.Known = p.Runs(f, nil, 0, r.Bytes); !r.Known {
		if p.Known() {
			return fmt.Errorf("%s: the kernel does not report the residency of this file", r.Path)
		}
		r.Why = p.String()
	}
	for _, run := range r.Runs {
		r.Resident += run[1] - run[0]
	}
	return nil
}

func (w *Watch) prober(path string, st fs.FileInfo) *pagecache.Prober {
	sys := st.Sys().(*syscall.Stat_t)
	key := proberKey{uint64(sys.Dev), sys.Uid, sys.Gid, st.Mode().Perm()}
	if w.probers[key] == nil {
		target, err := filepath.EvalSymlinks(path) // the file can be on another file system
		if err != nil {
			target = path
		}
		w.probers[key] = pagecache.NewProber(target)
		w.list = append(w.list, Prober{path, w.probers[key]})
	}
	return w.probers[key]
}

// Range returns the residency of the log between two physical offsets.
func (r *Report) Range(from, to int64) Part {
	p := Part{From: from, To: to, Known: true}
	for _, s := range r.Segments {
		low, high := max(from, s.From), min(to, s.From+s.Written)
		if low >= high {
			continue
		}
		p.Bytes += high - low
		p.Known = p.Known && s.Known
		for _, run := range s.Runs {
			p.Resident += max(0, min(high, run[1])-max(low, run[0]))
		}
	}
	return p
}

// summarize fills in the fields that follow from the segments.
func (r *Report) summarize() {
	for i, s := range r.Segments {
		if i == 0 {
			r.Begin, r.End = s.From, s.From
		}
		if s.Written > 0 {
			r.End = s.From + s.Written
		}
	}
	r.Tail = r.Range(max(r.Begin, r.End-tailBytes), r.End)
	r.Within = r.Range(max(r.Begin, r.End-r.Threshold), r.End)
	for i, from := range []int64{r.Begin, r.Begin + (r.End-r.Begin)/2, max(r.Begin, r.End-pullBytes)} {
		if r.Begin == r.End {
			break
		}
		p := PullOutlook{From: []string{"beginning", "middle", "tail"}[i], Diff: r.End - from, Batch: r.Range(from, min(from+pullBytes, r.End))}
		p.ByDistance = p.Diff > r.Threshold
		if p.ByResidency = !p.Batch.All(); !p.Batch.Known {
			p.ByResidency = p.ByDistance
		}
		r.Pulls = append(r.Pulls, p)
	}
}
