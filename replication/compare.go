package replication

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"

	"github.com/warmlog/warmlog"
)

// logRange is a part of the log that must be equal in both logs.
type logRange struct {
	From int64  `json:"from"`
	To   int64  `json:"to"`
	MAC  []byte `json:"mac"` // with an empty key
}

// comparedBytes is the size of the range that is compared when a slave connects.
const comparedBytes = 8 << 20

// mac returns a MAC of the range in a log. A slave proves with it that it has the log before the offset where it continues.
// The key is then the nonce of its master, so that a recorded proof is worthless.
func (r *logRange) mac(log warmlog.Replica, key []byte) ([]byte, error) {
	if r.From < 0 {
		return nil, fmt.Errorf("%w: the log cannot be compared from %d on", ErrWire, r.From)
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

// compare returns ErrDiverged if the range of a log has another MAC.
func (r *logRange) compare(log warmlog.Replica) error {
	mac, err := r.mac(log, nil)
	if err == nil && r.From < r.To && !hmac.Equal(mac, r.MAC) {
		err = fmt.Errorf("%w between %d and %d", ErrDiverged, r.From, r.To)
	}
	return err
}
