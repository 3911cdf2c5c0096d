//go:build !linux

package snapshot

import "errors"

func exchange(string, string) error { return errors.ErrUnsupported }
