package mapfile

import (
	"github.com/warmlog/warmlog/internal/base/aio"
	"github.com/warmlog/warmlog/pagecache"
)

// BatchAlignment returns the alignment that [ReadBatch] needs for a file, or 0 if it cannot read the file.
func BatchAlignment(m *File) int64 {
	w := m.residency.watch
	if w == nil || w.keep || !m.known(0, 1) || m.openDirect(w.prober()) == nil {
		return 0
	}
	return int64(w.prober().Alignment())
}

// ReadBatch runs direct reads concurrently. It skips those that are not aligned or have resident pages, and clears
// their Bytes. The caller repeats all that are not Done with [File.ReadCold]. yield is as for [aio.ReadAll].
func ReadBatch(m *File, reads []aio.Read, yield bool) {
	align := BatchAlignment(m)
	if align == 0 {
		return
	}
	prober := m.residency.watch.prober()
	for i, r := range reads {
		n := int64(len(r.Bytes))
		switch {
		case (r.Offset|n)%align != 0, prober.Cached(m.file, m.data, r.Offset, n).Resident > 0:
			reads[i].Bytes = nil
		case align > pagecache.Sector: // btrfs reads through the page cache if a page of the buffer is missing
			for at := int64(0); at < n; at += align {
				r.Bytes[at] = 0
			}
		}
	}
	aio.ReadAll(m.openDirect(prober), reads, yield)
}
