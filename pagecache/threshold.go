package pagecache

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
)

const (
	// DefaultRatio is RocketMQ's accessMessageInMemoryMaxRatio, in percent.
	DefaultRatio = 40
	maxRatio     = 95
)

// ThresholdOptions configure a [Threshold]. The zero value is RocketMQ's default.
type ThresholdOptions struct {
	// Ratio is a percentage of [Memory].Limit, 1 to 95; 0 is [DefaultRatio].
	Ratio int
	// Bytes sets the threshold itself. Ratio must then be 0.
	Bytes int64
}

// Validate returns everything that is wrong with the options.
func (o ThresholdOptions) Validate() error {
	var errs []error
	if o.Ratio < 0 || o.Ratio > maxRatio {
		errs = append(errs, fmt.Errorf("ratio is %d %%, must be 1 to %d", o.Ratio, maxRatio))
	}
	if o.Bytes < 0 {
		errs = append(errs, fmt.Errorf("threshold is %d bytes, must not be negative", o.Bytes))
	}
	if o.Bytes != 0 && o.Ratio != 0 {
		errs = append(errs, errors.New("ratio and threshold in bytes are both set"))
	}
	return errors.Join(errs...)
}

// Threshold is the distance from the end of the log, in bytes, up to which RocketMQ assumes that records are in the
// page cache.
type Threshold struct {
	mu      sync.Mutex
	options ThresholdOptions // guarded by mu
	bytes   atomic.Int64
	memory  atomic.Pointer[Memory]
}

// NewThreshold reads the memory limit. The errors are those of [ThresholdOptions.Validate] and, unless Bytes is set, of
// [ReadMemory].
func NewThreshold(o ThresholdOptions) (*Threshold, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	t := &Threshold{options: o}
	t.bytes.Store(o.Bytes)
	t.memory.Store(&Memory{Used: -1, Cache: -1})
	if err := t.Refresh(); err != nil && o.Bytes == 0 {
		return nil, err
	}
	return t, nil
}

// Bytes returns the threshold as of the last Refresh: one atomic load.
func (t *Threshold) Bytes() int64 { return t.bytes.Load() }

// Memory returns the last successful reading.
func (t *Threshold) Memory() Memory { return *t.memory.Load() }

// Refresh reads the memory limit again, because operators change limits at run time. After an error the threshold stays
// as it was.
func (t *Threshold) Refresh() error {
	m, err := ReadMemory()
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.memory.Store(&m)
	t.computeLocked()
	return nil
}

// SetOptions replaces the options. The errors are those of [NewThreshold], and leave the threshold as it was.
func (t *Threshold) SetOptions(o ThresholdOptions) error {
	if err := o.Validate(); err != nil {
		return err
	}
	if err := t.Refresh(); err != nil && o.Bytes == 0 && t.Memory().Limit == 0 {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.options = o
	t.computeLocked()
	return nil
}

func (t *Threshold) computeLocked() {
	ratio := cmp.Or(t.options.Ratio, DefaultRatio)
	t.bytes.Store(cmp.Or(t.options.Bytes, t.Memory().Limit*int64(ratio)/100))
}
