package disktest

import (
	"errors"
	"os"
)

// ShutDownFile needs Linux.
func ShutDownFile(*os.File) error { return errors.ErrUnsupported }
