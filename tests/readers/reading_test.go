package readers_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// reading is one run of a reader. It collects what the reader gets, in the words of the table.
type reading struct {
	*world
	*place
	ctx     context.Context
	stop    context.CancelFunc
	got     []string // names of messages, or numbers
	reports []string
}

// read runs a reader at a place. It returns the results, followed by the reports in brackets, and whether the backlog
// cache has served any of them.
func (w *world) read(at *place, reader func(*reading)) (got string, hasHit bool) {
	r := &reading{world: w, place: at}
	r.ctx, r.stop = context.WithTimeout(w.t.Context(), waitfor.Limit)
	defer r.stop()
	w.during(at, func() {
		if w.isCached {
			w.evict()
		}
		before := w.hitBytes()
		reader(r)
		hasHit = w.hitBytes() > before
	})
	if len(r.reports) > 0 {
		r.got = append(r.got, "["+strings.Join(r.reports, ", ")+"]")
	}
	return strings.Join(r.got, " "), hasHit
}

// newGroup returns a group that has had message 0 only.
func (r *reading) newGroup() string {
	r.used++
	return groupName(r.used)
}

func (r *reading) number(n int64) { r.got = append(r.got, decimal(n)) }

func (r *reading) bounds(low, end int64) { r.got = append(r.got, fmt.Sprintf("%d..%d", low, end)) }

func (r *reading) report(text string) { r.reports = append(r.reports, text) }

func (r *reading) lost(n int64) {
	if n != 0 {
		r.report("lost " + decimal(n))
	}
}

// nameAt returns the name of the message at a physical offset.
func (r *reading) nameAt(physical int64) string {
	for name, at := range r.places {
		if at.PhysicalOffset <= physical && physical < at.PhysicalOffset+int64(at.Size) {
			return name
		}
	}
	return "at " + decimal(physical)
}

// record notes a record, unless it is of another topic. After the last message it ends the waits of the reader.
func (r *reading) record(v *message.View) {
	if string(v.Topic()) != topic {
		return
	}
	name := string(v.Body())
	r.got = append(r.got, name)
	switch {
	case name != r.last:
	case r.state == hidden: // the reader gets the chance to go too far
		time.AfterFunc(10*time.Millisecond, r.stop)
	default:
		r.stop()
	}
}

// failed notes an error, and reports whether there is one.
func (r *reading) failed(err error) bool {
	var corruption *message.CorruptionError
	switch {
	case err == nil:
		return false
	case errors.Is(err, context.Canceled):
	case errors.As(err, &corruption):
		r.corruption(corruption.File, corruption.Offset)
	case errors.Is(err, warmlog.ErrGone):
		r.report("gone")
	case errors.Is(err, warmlog.ErrBeyond):
		r.report("beyond")
	default:
		r.report(err.Error())
	}
	return true
}

func (r *reading) corruption(file string, offset int64) {
	base, _ := layout.ParseFileName(filepath.Base(file))
	isInLog := func(p *place) bool { return filepath.Dir(file) == layout.Store(p.dir).CommitLog() }
	isAtSlave := r.isCached && isInLog(r.slave) // a master sends its slave the readers of records on disk
	if !isInLog(r.place) && !isAtSlave {
		r.report("corrupt " + file)
		return
	}
	r.report("corrupt " + r.nameAt(base+offset))
}

func (r *reading) records(all []message.View) {
	for v := range slices.Values(all) {
		r.record(&v)
	}
}

func (r *reading) gap(lost int64, corrupt []*message.CorruptionError) {
	r.lost(lost)
	for _, c := range corrupt {
		r.failed(c)
	}
}

// batch notes a batch, and reports whether the queue has more.
func (r *reading) batch(b *getmessage.Batch) (hasMore bool) {
	r.records(b.Records())
	r.gap(b.Lost, b.Corrupt)
	return b.NextOffset < b.MaxOffset
}

func (r *reading) views(all iter.Seq2[*message.View, error]) {
	for v, err := range all {
		if !r.failed(err) {
			r.record(v)
		}
	}
}

func (r *reading) items(all iter.Seq2[warmlog.Item, error]) {
	for item, err := range all {
		if !r.failed(err) {
			r.record(&item.View)
		}
	}
}

// encoded notes the records in the body of a broker's answer.
func (r *reading) encoded(body []byte) {
	for _, v := range brokertest.Records(r.t, body) {
		r.record(&v)
	}
}
