package archived

import (
	"context"
	"encoding/binary"
	"io"
	"slices"
	"sort"
)

// An object that no published root lists can still be needed, in three cases:
//
//   - A rewrite has replaced it, and a node lacks the record of that rewrite. If that node becomes the master, it
//     continues with the original. It may publish its head only after this master has swept.
//   - Such a node has become the master, and has uploaded it. Its root is in the bucket, but not its head yet.
//   - It belongs to a page that is lost, and may return.
//
// The key of an object does not tell that it was replaced, but its place in the log does. An object whose messages were
// all removed has no replacement there, so expiry waits for no node.

// extent is the part of the log between two physical offsets.
type extent struct{ from, to int64 }

func (e extent) overlaps(other extent) bool { return e.from < other.to && other.from < e.to }

// spared is what a sweep needs for those cases.
type spared struct {
	known           int64    // the commit that all nodes have
	shown           []Object // of the own root, with messages; in the order of the log
	unlisted        []extent // of the lost pages of all needed roots
	before, learned memory
}

// memory is what a sweep has read, so that the next one need not repeat that for as long as a node is absent.
type memory struct {
	extents map[Ref]extent // of the unused objects that it has spared
	isOwn   map[Ref]bool   // the roots that are from a writer of its own root
}

// markUnpublished marks the roots that an absent node may have written as the master, with the objects that it has
// uploaded. Their older objects are spared like those of any node.
func (s *sweep) markUnpublished(ctx context.Context, all []listed) error {
	for _, l := range all {
		if l.folder != rootFolder || l.Commit <= s.known || s.branches.writerOf(l.key) != s.own.Branch {
			continue
		}
		if s.before.isOwn[l.Ref] || l.Ref == s.own.Root {
			s.learned.isOwn[l.Ref] = true
			continue
		}
		r, err := getDescription[Root](ctx, s.Client, l.key, 0, toEnd)
		switch {
		case isCorrupt(err):
		case err != nil:
			return err
		case r.Writer == s.own.Writer || r.Branch != s.own.Branch || s.own.descendsFrom(r.claim()):
			s.learned.isOwn[l.Ref] = true
		default:
			if err := s.markUploads(ctx, r); err != nil {
				return err
			}
		}
	}
	return nil
}

// markUploads marks a root of another writer, and the objects that were written for it since it has parted from own.
func (s *sweep) markUploads(ctx context.Context, r *Root) error {
	common := s.known // the last commit that both roots have come from
	for _, theirs := range append(slices.Clone(r.ancestors), r.claim()) {
		for _, ours := range append(slices.Clone(s.own.ancestors), s.own.claim()) {
			if ours.ID == theirs.ID {
				common = max(common, min(ours.Commit, theirs.Commit))
			}
		}
	}
	s.needed[r.Root], s.needed[r.config] = true, true
	for i, ref := range r.pages {
		if i < len(r.pages)-1 && ref.Commit <= common {
			continue
		}
		s.needed[ref.Ref] = true
		p, err := s.page(ctx, r, i)
		if isCorrupt(err) {
			continue
		} else if err != nil {
			return err
		}
		for _, o := range p.objects {
			s.needed[o.Ref] = s.needed[o.Ref] || o.Commit > common
		}
	}
	return nil
}

// spares reports whether an object stays that no root has needed since a commit.
func (s *sweep) spares(ctx context.Context, l listed, last int64) (bool, error) {
	isData, isPage := l.folder == dataFolder, l.original().folder == pageFolder
	isAwaited := s.known < last
	if mayStay := isData && len(s.unlisted) > 0 || isAwaited && (isData || isPage); !mayStay {
		return false, nil
	}
	e, err := s.extentOf(ctx, l)
	if isCorrupt(err) { // it is of no use
		return false, nil
	} else if err != nil {
		return false, err
	}
	s.learned.extents[l.Ref] = e
	if isData && slices.ContainsFunc(s.unlisted, e.overlaps) {
		return true, nil
	}
	replaced := s.lastCommitIn(e)
	if isPage || !isAwaited {
		return isAwaited && replaced > 0, nil
	}
	if replaced > s.known {
		s.Held, s.HeldUntil = s.Held+1, max(s.HeldUntil, min(replaced, last))
	}
	return replaced > s.known, nil
}

// lastCommitIn returns the highest commit of the shown objects in an extent, or 0.
func (s *spared) lastCommitIn(e extent) (commit int64) {
	i := sort.Search(len(s.shown), func(i int) bool { return s.shown[i].To > e.from })
	for ; i < len(s.shown) && s.shown[i].From < e.to; i++ {
		commit = max(commit, s.shown[i].Commit)
	}
	return commit
}

// extentOf returns the place of an object or a page in the log.
func (s *sweep) extentOf(ctx context.Context, l listed) (extent, error) {
	for _, known := range [...]map[Ref]extent{s.learned.extents, s.before.extents} {
		if e, ok := known[l.Ref]; ok {
			return e, nil
		}
	}
	if l.folder != dataFolder {
		p, err := getDescription[page](ctx, s.Client, l.key, 0, toEnd)
		if err != nil || len(p.objects) == 0 {
			return extent{}, err
		}
		return extent{p.objects[0].From, p.objects[len(p.objects)-1].To}, nil
	}
	size := int64(trailerSize) // of the footer
	err := s.get(ctx, l.key, max(l.size-size, 0), size, func(body io.Reader) error {
		trailer, err := io.ReadAll(io.LimitReader(body, size))
		if len(trailer) == trailerSize && err == nil {
			size += int64(binary.BigEndian.Uint32(trailer))
		}
		return err
	})
	if err != nil {
		return extent{}, err
	}
	f, err := getDescription[footer](ctx, s.Client, l.key, max(l.size-size, 0), min(size, l.size))
	if err != nil {
		return extent{}, err
	}
	return extent{f.from, f.to}, nil
}
