package replication

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/files/corrupt"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/store/repair"
)

// fetch is the content of a frame of kind kindFetch. Offsets are physical.
type fetch struct {
	// From and To select bytes of the log, unless they are equal. The answer has the kind kindBytes: From in 8 bytes,
	// and as many of the bytes as the log has.
	From int64 `json:"from"`
	To   int64 `json:"to"`
	// Suspect is the offset of corruption that the receiver's bytes did not repair. So it has the same.
	Suspect *int64 `json:"suspect,omitempty"`
	// Repaired: the sender has repaired its log, and may now have records that the receiver has asked for in vain.
	Repaired bool `json:"repaired,omitempty"`
	// Corrected are repaired records whose corruption no checksum shows. The receiver compares them with its own.
	Corrected []corrupt.Range `json:"corrected,omitempty"`
}

const (
	maxFetch   = 1 << 20 // bytes of the log in one answer
	offsetSize = 8
	// askAgain is the time after which a donor is asked again for each maxFetch bytes that it could not repair.
	askAgain = 10 * time.Second
)

// donor is the other end of a connection between a master and its slave. Each asks the other for the bytes of its
// corrupt ranges. The slave's log is a part of the master's, so both have the same history.
type donor struct {
	repairs  *repairs
	link     *link
	requests chan fetch    // of the other node, which sends one at a time
	answers  chan []byte   // to this node
	outgoing chan fetch    // of this node, which must not block in a write to a stalled one
	announce chan struct{} // see announceRepair
	renewed  atomic.Bool   // the other node has repaired its log
	// corrected are the records of its last announcement, until they are compared.
	corrected chan []corrupt.Range

	ctx     context.Context // ends with the connection; set before the donor is added to repairs
	replica repair.Replica  // set with ctx
	// disconnect tells the store that readers need not wait for this donor. It is set when the donor is added.
	disconnect func()

	mu     lock                   // held while this node asks
	asked  map[[2]int64]time.Time // when a range may be asked for again; guarded by mu
	pruned time.Time              // when the due ranges were last removed from asked; guarded by mu
}

func newDonor(n *Node, l *link) *donor {
	return &donor{
		repairs: n.repairs, link: l, requests: make(chan fetch, 1), answers: make(chan []byte, 1),
		outgoing: make(chan fetch), announce: make(chan struct{}, 1), corrected: make(chan []corrupt.Range, 1),
		mu: newLock(), asked: map[[2]int64]time.Time{},
	}
}

// name returns the name of the other node. That of a master is an address.
func (d *donor) name() string { return cmp.Or(d.link.peer.link().Name, d.link.peer.name) }

// start makes the donor available until ctx ends, and answers its requests. The slave has proved that it has the log.
func (d *donor) start(ctx context.Context) {
	d.ctx, d.replica = ctx, repair.Replica{Name: d.name(), ID: d.link.peer.id}
	d.repairs.add(d)
	// The receiving goroutine must not send answers: both nodes could block in a write.
	d.link.work.Go(func() {
		d.serve()
		d.repairs.remove(d)
		d.mu.lock() // the log can be truncated after the connection, so a repair under way ends first
		defer d.mu.unlock()
		clear(d.asked)
	})
}

// serve sends the frames of this node. It ignores the errors of writes, which the receiving goroutine gets as well.
func (d *donor) serve() {
	for {
		select {
		case f := <-d.requests:
			b, _ := d.repairs.store.ReadBetweenPatches(f.From, f.To) // the other node asks another one for the rest
			frame := binary.BigEndian.AppendUint64(make([]byte, headSize), uint64(f.From))
			_ = d.link.send(seal(append(frame, b...), kindBytes))
		case f := <-d.outgoing:
			_ = d.link.sendJSON(kindFetch, f)
		case <-d.announce:
			_ = d.link.sendJSON(kindFetch, fetch{Repaired: true, Corrected: d.repairs.store.Corrected()})
		case <-d.ctx.Done():
			return
		}
	}
}

// announceRepair tells the other node that this one has repaired its log.
func (d *donor) announceRepair() { signal(d.announce) }

// receive processes a frame of kind kindFetch or kindBytes.
func (d *donor) receive(k kind, b []byte) error {
	if k == kindBytes {
		if len(b) < offsetSize || len(b) > offsetSize+maxFetch {
			return fmt.Errorf("%w: an answer of %d bytes", errWire, len(b))
		}
		replace(d.answers, slices.Clone(b))
		return nil
	}
	f, err := decode[fetch](k, b)
	if err != nil {
		return err
	}
	if f.From < 0 || f.To < f.From || f.To-f.From > maxFetch {
		return fmt.Errorf("%w: a request for the log from %d to %d", errWire, f.From, f.To)
	}
	if f.Suspect != nil {
		d.repairs.store.List().Suspect(*f.Suspect)
	}
	for _, record := range f.Corrected {
		if err := d.repairs.store.Validate(record); err != nil {
			return fmt.Errorf("%w: %w", errWire, err)
		}
	}
	if f.Repaired {
		replace(d.corrected, f.Corrected)
		d.renewed.Store(true)
		d.repairs.store.Retract(d.name()) // the announcement can come before start
		d.repairs.store.Renew()
		d.repairs.wake()
	}
	if f.From < f.To {
		replace(d.requests, f)
	}
	return nil
}

// replace puts a value into a channel with a capacity of one and a single sender. An older one has timed out.
func replace[T any](c chan T, v T) {
	select {
	case <-c:
	default:
	}
	c <- v
}

// takeCorrected returns the records that the other node has announced since the last call.
func (d *donor) takeCorrected() []corrupt.Range {
	select {
	case records := <-d.corrected:
		return records
	default:
		return nil
	}
}

// repair patches a range with the bytes of the donor, unless it has tried that recently.
func (d *donor) repair(ctx context.Context, listed corrupt.Range) error {
	d.mu.lock()
	defer d.mu.unlock()
	if d.ctx.Err() != nil || !d.isDueLocked(listed) {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(d.ctx, cancel)()
	store := d.repairs.store
	patches := store.Patches()
	isComplete, err := d.patch(ctx, listed)
	if store.Patches() != patches {
		delete(d.asked, keyOf(listed))
		return err
	}
	if err == nil || errors.Is(err, repair.ErrDiverged) {
		store.NoteLacking(d.replica, listed)
	}
	if !isComplete {
		return err
	}
	if _, isListed := store.List().At(listed.From); !isListed {
		return nil
	}
	ctx, stop := context.WithTimeoutCause(ctx, d.link.dead, errNoAnswer)
	defer stop()
	return d.send(ctx, fetch{Suspect: &listed.From})
}

// patch passes the donor's bytes for a range to the store. It reports whether the donor's log has all of the range.
func (d *donor) patch(ctx context.Context, listed corrupt.Range) (isComplete bool, _ error) {
	for from := listed.Previous; from < listed.To; {
		b, err := d.window(ctx, from, min(listed.To, d.repairs.n.log.Ends().Written))
		if err != nil || len(b) == 0 {
			return false, err
		}
		reached, err := d.repairs.store.Patch(ctx, d.link.peer.name, from, b)
		if err != nil {
			return false, err
		}
		// The donor may repair its log between two windows. A second one would then lack the garbled end of the
		// previous record.
		if end := from + int64(len(b)); reached == from || end >= listed.To {
			reached = end
		}
		from = reached
	}
	return true, nil
}

func keyOf(r corrupt.Range) [2]int64 { return [2]int64{r.From, r.To} }

var errNoAnswer = errors.New("no answer in time")

// send passes a frame to serve.
func (d *donor) send(ctx context.Context, f fetch) error {
	select {
	case d.outgoing <- f:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// isDueLocked reports whether to ask for a range now, and records that.
func (d *donor) isDueLocked(listed corrupt.Range) bool {
	if d.renewed.Swap(false) {
		clear(d.asked)
	}
	now, key := time.Now(), keyOf(listed)
	if now.Before(d.asked[key]) {
		return false
	}
	if now.Sub(d.pruned) >= askAgain {
		maps.DeleteFunc(d.asked, func(_ [2]int64, due time.Time) bool { return due.Before(now) })
		d.pruned = now
	}
	d.asked[key] = now.Add(askAgain * time.Duration(1+listed.Size()/maxFetch))
	return true
}

// window returns the donor's bytes from a physical offset on, at most up to another one: its first record, and up to
// maxFetch bytes after that.
func (d *donor) window(ctx context.Context, from, to int64) ([]byte, error) {
	var all []byte
	for end := min(to, from+maxFetch); from+int64(len(all)) < end; {
		at := from + int64(len(all))
		b, err := d.fetch(ctx, at, min(end, at+maxFetch))
		if err != nil || len(b) == 0 {
			return all, err
		}
		if at == from && len(b) >= framing.HeaderSize && framing.PlausibleHead(b, from) {
			size, _ := framing.Size(b)
			end = min(to, end+int64(max(size, 0)))
		}
		all = append(all, b...)
	}
	return all, nil
}

// fetch returns bytes of the donor's log.
func (d *donor) fetch(ctx context.Context, from, to int64) ([]byte, error) {
	ctx, stop := context.WithTimeoutCause(ctx, d.link.dead, errNoAnswer)
	defer stop()
	if err := d.send(ctx, fetch{From: from, To: to}); err != nil {
		return nil, err
	}
	for {
		select {
		case b := <-d.answers:
			if int64(binary.BigEndian.Uint64(b)) == from { // else it is the answer to an earlier request
				return b[offsetSize:min(int64(len(b)), offsetSize+to-from)], nil
			}
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}
