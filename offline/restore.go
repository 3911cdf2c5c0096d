package offline

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/archiver"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// RestoreOptions configure [RestoreArchive].
type RestoreOptions struct {
	// Head is the branch to restore, or the key of its head. Empty: the branch that owns the archive. It is required if
	// another branch has newer messages, because that may be the store which has replaced the owner.
	Head string
	// At selects the state that the branch had at a time, by the clock of the bucket. The bucket has the states within
	// the Grace of the archive. A running owner goes on to delete them, so start the store soon. Zero: the last state.
	At time.Time
	// QueueFileSize is that of [warmlog.Options]. The size of the segments is that of the archived log.
	QueueFileSize int64
}

// Restored is the result of [RestoreArchive]. Its JSON is the output of the command restore.
type Restored struct {
	Head       string   `json:"head"`       // the key of the head of the restored branch
	OtherHeads []string `json:"otherHeads"` // those of the other branches, the newest first
	End        int64    `json:"end"`        // the physical offset up to which the archive has the log
	// LastTime is the store time of the newest archived message, in ms since 1970; 0 if there is none.
	LastTime int64 `json:"lastStoreTimestamp"`
	Queues   int   `json:"queues"`
	Messages int64 `json:"messages"` // between the bounds of the queues, unless their objects are missing
	Offsets  int   `json:"offsets"`  // of a consumer group in a queue
	Keys     int64 `json:"keys"`     // in the tables of package kv
	// Lacks describes what the lost store had, or may have had, and this one has not. Each item is one line.
	Lacks []string `json:"lacks"`
	// Written is the time of the restored state, in ms since 1970.
	Written int64 `json:"writeTimestamp"`
	// Branch is the name of the new branch that the store will write.
	Branch string `json:"branch"`
}

// RestoreArchive makes a store from an archive, after the loss of all nodes. Open it as a master with the same bucket
// in Options.Archive. It then serves the archived messages at their offsets, and its queues continue after them. It has
// the topics, groups and offsets that the master has uploaded last, and the tables of package kv as they were at the
// end of the archived log. An offset beyond the end of its queue moves to that end. Give the other nodes of the group
// empty directories.
//
// The store is a copy, which writes a branch of its own, so it may run beside its original. If it replaces that for
// good, call [warmlog.Store.TakeOverArchive]. After a rehearsal, call [DropBranch].
//
// RestoreArchive lists the objects, reads only the values of tables, and changes nothing in the bucket. The directory
// must be new or empty. After a crash or an error it is empty, or Open refuses it, and another call begins again.
func RestoreArchive(ctx context.Context, bucket archive.Bucket, dir string, o RestoreOptions) (*Restored, error) {
	r, err := restore(ctx, bucket, layout.Store(dir), o)
	if err != nil {
		return nil, fmt.Errorf("restore %s: %w", dir, err)
	}
	return r, nil
}

func restore(ctx context.Context, bucket archive.Bucket, paths layout.Store, o RestoreOptions) (*Restored, error) {
	if bucket == nil || paths == "" {
		return nil, fmt.Errorf("%w: a bucket and a directory are required", warmlog.ErrInvalid)
	}
	if err := checkTarget(paths); err != nil {
		return nil, err
	}
	client := archived.NewClient(bucket, 0)
	defer client.Close()
	head, others, err := chooseState(ctx, client, o)
	if err != nil {
		return nil, err
	}
	lacks, err := client.Lacks(ctx, head.Root)
	if err != nil {
		return nil, err
	}
	origin := archived.Origin{Branch: archived.NewBranch(), End: head.Root.End}
	r := describeRestore(head, others)
	r.Branch = origin.Branch.String()
	r.subtract(lacks)
	tables, err := r.readTables(ctx, client, head.Root)
	if err != nil {
		return nil, err
	}
	return r, buildWithin(paths, func(work layout.Store) error {
		if err := archiver.CheckPlace(string(work)); err != nil {
			return err
		}
		values := func(store *warmlog.Store) error { return r.restoreValues(ctx, store, client, head.Root) }
		if err := continueLog(ctx, work, head.Root, origin, o, values); err != nil {
			return err
		}
		return writeTables(work, tables)
	})
}

// chooseState returns the state to restore, and the heads of the other branches.
func chooseState(
	ctx context.Context, c *archived.Client, o RestoreOptions,
) (head archived.Published, others []archived.Published, err error) {
	if head, others, err = c.Choose(ctx, o.Head); err != nil {
		return head, nil, err
	}
	for _, other := range others {
		if o.Head == "" && other.Root.HasNewerMessages(head.Root) {
			const format = "%v has newer messages than %v, so it may have replaced that store: " +
				"choose one with RestoreOptions.Head, by its branch or its key"
			return head, nil, fmt.Errorf(format, other, head)
		}
	}
	if !o.At.IsZero() {
		head, err = c.At(ctx, head, others, o.At)
	}
	return head, others, err
}

// maxListedLacks limits the missing objects that a restore names.
const maxListedLacks = 10

// subtract takes the messages of missing objects out of a report.
func (r *Restored) subtract(lacks []archived.Lack) {
	for i, l := range lacks {
		if r.Messages -= l.Messages(); i < maxListedLacks {
			r.Lacks = append(r.Lacks, fmt.Sprintf("%d messages, because %s is missing or corrupt", l.Messages(), l.Key))
		}
	}
	if more := len(lacks) - maxListedLacks; more > 0 {
		r.Lacks = append(r.Lacks, fmt.Sprintf("the messages of %d further missing objects", more))
	}
}

func describeRestore(head archived.Published, others []archived.Published) *Restored {
	root := head.Root
	r := &Restored{Head: head.Key, OtherHeads: []string{}, End: root.End, LastTime: root.Latest}
	r.Queues, r.Messages, r.Written = len(root.Queues), root.Messages(), head.Written.UnixMilli()
	later := "the messages that were not uploaded"
	if root.Latest > 0 {
		later = "the messages after " + time.UnixMilli(root.Latest).UTC().Format(time.RFC3339Nano)
	}
	r.Lacks = []string{
		later + "; new messages get their queue offsets",
		"the trims, deletions, commits and changes of topics and groups since the last upload",
		"timers, delayed messages and open transactions that were waiting",
		"the receipts and acknowledgements of work queues and pops, which deliver messages again",
		"users, and settings that were changed at run time",
		"the unique keys of deduplication, and the key index",
	}
	if root.Lost > 0 {
		r.Lacks = append(r.Lacks, fmt.Sprintf("%d bytes of the log that were deleted before their upload", root.Lost))
	}
	for _, other := range others {
		r.OtherHeads = append(r.OtherHeads, other.Key)
		r.Lacks = append(r.Lacks, fmt.Sprintf("the messages that only the head %v has", other))
	}
	return r
}

// continueLog creates a store whose empty log begins with the first segment after an archive, and then calls fill.
func continueLog(
	ctx context.Context, paths layout.Store, root *archived.Root, origin archived.Origin, o RestoreOptions,
	fill func(*warmlog.Store) error,
) (err error) {
	store, err := warmlog.OpenContext(ctx, string(paths), warmlog.Options{
		Role: getmessage.Slave, SegmentSize: root.SegmentSize, QueueFileSize: o.QueueFileSize, PauseRetention: true,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	var numbering []consumequeue.Start
	for _, name := range root.Names() {
		if next := root.Queues[name].Next; next > 0 {
			numbering = append(numbering, consumequeue.Start{Topic: name.Topic, QueueID: name.ID, Offset: next})
		}
	}
	head := root.Head
	head.End, head.Cut = (root.End+root.SegmentSize-1)/root.SegmentSize*root.SegmentSize, root.End
	if err := parts.Of(store).AdoptNumbering(ctx, head.End, numbering); err != nil {
		return err
	}
	if err := parts.Of(store).Archive.Join(origin); err != nil {
		return err
	}
	if err := parts.Of(store).Archive.Adopt(head, 0); err != nil {
		return err
	}
	return fill(store)
}
