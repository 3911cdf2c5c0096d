package replication

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/repair"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// logRange is a part of the log that must be equal in both logs.
type logRange struct {
	From int64  `json:"from"`
	To   int64  `json:"to"`
	MAC  []byte `json:"mac"` // with an empty key
}

// comparedBytes is the size of the range that is compared when a slave connects.
const comparedBytes = 8 << 20

// comparedInFailOver replaces it for a node that has stayed in an elected group since its log was last compared. Each
// node hashes the range twice while all appends wait, which takes 25 ms in all for comparedBytes.
const comparedInFailOver = 256 << 10

// comparedFor returns how many bytes below a physical offset are compared with the log of another node.
func (n *Node) comparedFor(h *hello, end int64) int64 {
	isCurrent := n.o.Lease != nil && h.Report != nil && h.Report.Evidence == core.Current
	// The end of a segment may have only the zeros of a blank.
	if isCurrent && end%n.store.SegmentSize() >= comparedInFailOver {
		return comparedInFailOver
	}
	return comparedBytes
}

// mac returns a MAC of the range in a log. A slave proves with it that it has the log before the offset where it continues.
// The key is then the nonce of its master, so that a recorded proof is worthless.
func (r *logRange) mac(log *parts.Parts, key []byte) ([]byte, error) {
	if r.From < 0 {
		return nil, fmt.Errorf("%w: the log cannot be compared from %d on", errWire, r.From)
	}
	hash := hmac.New(sha256.New, key)
	buf := make([]byte, max(0, min(blockSize, r.To-r.From)))
	for at := r.From; at < r.To; {
		n, err := log.ReadRaw(at, buf[:min(int64(len(buf)), r.To-at)])
		if err == nil && n == 0 {
			err = fmt.Errorf("the log ends at %d", at)
		}
		if err != nil {
			return nil, fmt.Errorf("compare the log from %d to %d: %w", r.From, r.To, err)
		}
		_, _ = hash.Write(buf[:n]) // never fails
		at += int64(n)
	}
	return hash.Sum(nil), nil
}

// compare returns errDiverged if the range of a log has another MAC.
func (r *logRange) compare(log *parts.Parts) error {
	mac, err := r.mac(log, nil)
	if err == nil && r.From < r.To && !hmac.Equal(mac, r.MAC) {
		err = fmt.Errorf("%w between %d and %d", errDiverged, r.From, r.To)
	}
	return err
}

// If the MACs differ, one of the logs may be corrupt. Both nodes then compare the bytes, in frames of kind kindCompare:
//
//	connecting node                     listening node
//	its bytes of the range ───────────▶ repairs its log
//	repairs its log                   ◀── its bytes; none if the logs have diverged
//	proof of an empty range ──────────▶
//
// The connecting node sends first, so its bytes replace the MAC as the proof that it has the log.

// begin continues the log where a welcome says, unless the logs have to be compared byte by byte first.
func (c *copier) begin(ctx context.Context, w *welcome) error {
	err := c.startCopy(ctx, w)
	if !errors.Is(err, errDiverged) || w.Same.To-w.Same.From > comparedBytes {
		return err
	}
	ours, err := c.n.repairs.store.Read(w.Same.From, w.Same.To)
	if err != nil {
		return err
	}
	c.compared = w
	return c.link.send(seal(append(make([]byte, headSize), ours...), kindCompare))
}

// startCopy is start with the exchange of repairs.
func (c *copier) startCopy(ctx context.Context, w *welcome) error {
	err := c.start(ctx, w)
	if err == nil && c.purpose == toFollow {
		c.donor.start(ctx)
	}
	return err
}

// compareBytes processes the listening node's frame of kind kindCompare.
func (c *copier) compareBytes(ctx context.Context, theirs []byte) error {
	w := c.compared
	if w == nil || c.placed.Load() || len(theirs) > 0 && int64(len(theirs)) != w.Same.To-w.Same.From {
		return fmt.Errorf("%w: %d bytes to compare", errWire, len(theirs))
	}
	diverged := fmt.Errorf("%w between %d and %d", errDiverged, w.Same.From, w.Same.To)
	if len(theirs) == 0 {
		return diverged
	}
	_, err := c.n.repairs.store.Patch(ctx, c.link.peer.name, w.Same.From, theirs)
	if errors.Is(err, repair.ErrDiverged) {
		return fmt.Errorf("%w: %w", diverged, err)
	}
	if err != nil {
		return err
	}
	w.Same.From = w.Same.To
	return c.startCopy(ctx, w)
}

// compareBytes processes the connecting node's frame of kind kindCompare.
func (s *server) compareBytes(ctx context.Context, theirs []byte) error {
	same, store := s.same.Swap(nil), s.n.repairs.store
	if same == nil || s.proven || int64(len(theirs)) != same.To-same.From {
		return fmt.Errorf("%w: %d bytes to compare", errWire, len(theirs))
	}
	frame := make([]byte, headSize)
	err := store.Resembles(ctx, same.From, theirs)
	if errors.Is(err, repair.ErrDiverged) {
		return s.link.send(seal(frame, kindCompare)) // the other node ends the connection with the reason
	}
	if err != nil {
		return err
	}
	if _, err := store.Patch(ctx, s.peer.name, same.From, theirs); err != nil { // the other log is usable nevertheless
		s.n.o.Logger.Warn("cannot repair the log from a replica", "replica", s.peer.name, "error", err)
	}
	ours, err := store.Read(same.From, same.To)
	if err != nil {
		return err
	}
	proof, err := new(logRange).mac(s.n.log, s.nonce)
	if err != nil {
		return err
	}
	s.proof.Store(&proof)
	return s.link.send(seal(append(frame, ours...), kindCompare))
}
