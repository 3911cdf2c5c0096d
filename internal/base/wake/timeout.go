package wake

import (
	"context"
	"errors"
	"fmt"
)

// Explain adds a reason to the error of a wait that has reached its deadline. Other results stay as they are: a wait
// that its caller has cancelled has not failed, and programs compare its error with context.Canceled.
//
// The reason is only text, so that errors.Is finds nothing but the deadline.
func Explain(err error, reason string) error {
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return fmt.Errorf("%s: %w", reason, err)
}
