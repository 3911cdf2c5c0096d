package offline

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
)

// Info lists the parts of a store. Its JSON is the output of the command inspect.
type Info struct {
	Dir           string                `json:"dir"`
	SegmentSize   int64                 `json:"segmentSize"`   // bytes; 0 in a store without segments
	QueueFileSize int64                 `json:"queueFileSize"` // bytes
	MinOffset     int64                 `json:"minOffset"`     // physical offset of the oldest byte
	MaxOffset     int64                 `json:"maxOffset"`     // physical offset after the newest record
	Clean         bool                  `json:"clean"`         // the last writer closed the store
	Running       bool                  `json:"running"`       // a process holds the lock of the store
	PID           int                   `json:"pid,omitempty"` // the process that holds the lock, or that did not close the store
	Checkpoint    Checkpoint            `json:"checkpoint"`
	Segments      []warmlog.SegmentInfo `json:"segments"`
	Queues        []QueueInfo           `json:"queues"`
	Index         []IndexFile           `json:"index"`
	Groups        []GroupInfo           `json:"groups"`
	Notes         []string              `json:"notes"`
	// Archive is nil unless the log has one.
	Archive *ArchiveInfo `json:"archive,omitempty"`
	// End is the place where recovery ends the log, with the reason: see [warmlog.Recovery].
	End *message.CorruptionError `json:"-"`
}

// ArchiveInfo is what a store knows of its archive without the bucket. See [warmlog.ArchiveStats] for the members.
type ArchiveInfo struct {
	End       int64 `json:"end"`
	Objects   int64 `json:"objects"`
	Bytes     int64 `json:"bytes"`
	LostBytes int64 `json:"lostBytes"`
}

// QueueInfo is one queue.
type QueueInfo struct {
	Topic string `json:"topic"`
	ID    int32  `json:"queue"`
	Min   int64  `json:"minOffset"` // of the first message
	Max   int64  `json:"maxOffset"` // after the last message
	// FirstTime and LastTime are the store times of the first and last message, in ms since 1970. They are
	// nil if there is no message, or if its record is corrupt.
	FirstTime *int64 `json:"firstStoreTimestamp"`
	LastTime  *int64 `json:"lastStoreTimestamp"`
}

// IndexFile is one file of the key index.
type IndexFile struct {
	File        string `json:"file"`
	Keys        int32  `json:"keys"`
	BeginTime   int64  `json:"beginTimestamp"` // store time of the first key, ms since 1970
	EndTime     int64  `json:"endTimestamp"`
	BeginOffset int64  `json:"beginPhyOffset"` // physical offset of its record
	EndOffset   int64  `json:"endPhyOffset"`
	Corruption  string `json:"damage,omitempty"` // why the file is not used
}

// GroupInfo is the progress of a consumer group in one queue, as it was last written to disk.
type GroupInfo struct {
	Group   string `json:"group"`
	Topic   string `json:"topic"`
	QueueID int32  `json:"queue"`
	Offset  int64  `json:"offset"` // of the next message to consume
}

// Checkpoint has the fields of RocketMQ's checkpoint file: the positions up to which the store was flushed.
// Times are store times in ms since 1970.
type Checkpoint struct {
	PhysicTime    int64 `json:"physicMsgTimestamp"`   // commit log
	LogicsTime    int64 `json:"logicsMsgTimestamp"`   // consume queues
	IndexTime     int64 `json:"indexMsgTimestamp"`    // last full index file
	MasterFlushed int64 `json:"masterFlushedOffset"`  // physical offset
	ConfirmOffset int64 `json:"confirmPhyOffset"`     // physical offset of a record
	LogicsOffset  int64 `json:"logicsPhysicalOffset"` // physical offset of the last dispatched record
}

// Inspect lists the parts of a store. Info.Notes has the missing parts of its log. It fails if the directory is no
// store.
func Inspect(ctx context.Context, s *warmlog.Store) (*Info, error) {
	defer dropBehind(s)()
	losses, err := findLosses(ctx, s)
	if err != nil {
		return nil, err
	}
	paths := parts.Of(s).Paths
	parts.Of(s).Ends() // finds what another process has written since Open
	names := s.Queues()
	i := &Info{Dir: s.Dir(), SegmentSize: s.SegmentSize(), QueueFileSize: consumequeue.FindFileSize(paths.ConsumeQueue(), names),
		Queues: []QueueInfo{}, Index: []IndexFile{}, Groups: []GroupInfo{}, Notes: append([]string{}, s.Notes()...)}
	for _, loss := range losses {
		i.Notes = append(i.Notes, loss.Error())
	}
	for _, c := range layout.CorruptFiles(paths) {
		i.Notes = append(i.Notes, c.Error())
	}
	if i.QueueFileSize == 0 {
		i.QueueFileSize = consumequeue.DefaultFileSize
	}
	for _, name := range names {
		q, err := inspectQueue(ctx, s, name)
		if err != nil {
			return nil, err
		}
		i.Queues = append(i.Queues, q)
	}
	if a := s.Stats().Archive; a != nil {
		i.Archive = &ArchiveInfo{a.End, a.Objects, a.Bytes, a.LostBytes}
	}
	i.MinOffset, i.MaxOffset = s.Bounds()
	i.Segments = append([]warmlog.SegmentInfo{}, s.Segments()...)
	recovery := s.Recovery()
	i.Clean, i.End = recovery.Clean, recovery.End
	obstacles, err := findObstacles(s)
	if err != nil {
		return nil, err
	}
	for _, o := range obstacles {
		i.Notes = append(i.Notes, o.note())
	}
	if isWriteProtected(paths.CommitLog()) {
		i.Notes = append(i.Notes, writeProtectedNote(paths.CommitLog()))
	}
	if err := i.index(coldIndex(s)); err != nil {
		return nil, err
	}
	for _, read := range []func(layout.Store) error{i.process, i.checkpoint, i.groups, i.tables} {
		if err := read(paths); err != nil {
			return nil, err
		}
	}
	return i, nil
}

func inspectQueue(ctx context.Context, s *warmlog.Store, name consumequeue.Named) (QueueInfo, error) {
	q := QueueInfo{Topic: name.Topic, ID: name.ID}
	var err error
	if q.Min, q.Max, err = s.QueueBounds(ctx, q.Topic, q.ID); err != nil || q.Min == q.Max {
		return q, err
	}
	for t, off := range map[**int64]int64{&q.FirstTime: q.Min, &q.LastTime: q.Max - 1} {
		for v, err := range s.Messages(ctx, q.Topic, q.ID, off) {
			if errors.Is(err, warmlog.ErrGone) { // since the bounds were read
				continue
			}
			if err == nil {
				*t = new(v.StoreTimestamp())
			} else if !errors.Is(err, warmlog.ErrCorrupt) {
				return q, err
			}
			break
		}
	}
	return q, nil
}

// process finds the process that uses the store, or did not close it.
func (i *Info) process(paths layout.Store) error {
	abort, err := layout.ReadAbort(paths.Abort())
	if err != nil {
		return err
	}
	held, pid, err := layout.LockHolder(paths.Lock())
	i.Running, i.PID = held, cmp.Or(pid, abort.PID)
	return err
}

func (i *Info) checkpoint(paths layout.Store) error {
	c, err := layout.ReadCheckpoint(paths.Checkpoint())
	i.Checkpoint = Checkpoint(c)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, warmlog.ErrCorrupt) { // Info.Notes reports the error
		return nil
	}
	return err
}

func (i *Info) index(index *keyindex.Index) error {
	files, notes, err := index.Files()
	for _, f := range files {
		h := f.Header
		i.Index = append(i.Index, IndexFile{f.Path, h.Keys(), h.BeginTimestamp, h.EndTimestamp, h.BeginOffset, h.EndOffset, ""})
		if f.Err != nil {
			i.Index[len(i.Index)-1].Corruption = f.Err.Error()
		}
	}
	i.Notes = append(i.Notes, notes...)
	return err
}

// tables notes the other tables whose backup is read instead of the file. Open notes topics that cannot be read at all.
func (i *Info) tables(paths layout.Store) error {
	_, topics, _ := tables.LoadTopics(filepath.Join(paths.Config(), "topics.json"))
	_, groups, groupsErr := tables.LoadGroups(filepath.Join(paths.Config(), "subscriptionGroup.json"))
	_, delays, delaysErr := tables.LoadDelayOffsets(filepath.Join(paths.Config(), "delayOffset.json"))
	for _, origin := range []tables.Origin{topics, groups, delays} {
		if origin.Why != nil {
			i.Notes = append(i.Notes, origin.String())
		}
	}
	for _, err := range []error{groupsErr, delaysErr} {
		if errors.Is(err, tables.ErrNoGoodCopy) {
			i.Notes = append(i.Notes, err.Error())
		}
	}
	return nil
}

func (i *Info) groups(paths layout.Store) error {
	offsets, origin, err := tables.LoadOffsets(paths.Offsets())
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case errors.Is(err, tables.ErrNoGoodCopy):
		i.Notes = append(i.Notes, err.Error())
		return nil
	case err != nil:
		return err
	}
	if origin.Why != nil {
		i.Notes = append(i.Notes, origin.String())
	}
	for key, queues := range offsets.Table {
		topic, group := key.Names()
		for id, off := range queues {
			i.Groups = append(i.Groups, GroupInfo{Group: group, Topic: topic, QueueID: id, Offset: off})
		}
	}
	slices.SortFunc(i.Groups, func(a, b GroupInfo) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.QueueID, b.QueueID))
	})
	return nil
}
