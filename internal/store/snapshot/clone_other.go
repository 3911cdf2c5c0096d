//go:build !linux

package snapshot

import (
	"errors"
	"os"
)

func clone(_, _ *os.File, _, _ int64) error { return errors.ErrUnsupported }
