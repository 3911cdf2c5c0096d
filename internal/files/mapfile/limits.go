package mapfile

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// ErrLimit is returned if the process has too many open files or mappings. The call may succeed later, when others were
// closed or the limit was raised.
var ErrLimit = errors.New("too many open files or mappings")

var errMapping = errors.New("map") // in the errors of failed mappings

// AtLimit reports whether an error comes from a limit of the process. The call that returned it had no effect.
func AtLimit(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, errMapping) && errors.Is(err, syscall.ENOMEM)
}

// Explained adds [ErrLimit] and the name and value of the limit to an error that comes from one. It returns other errors
// as they are.
func Explained(err error) error {
	if !AtLimit(err) || errors.Is(err, ErrLimit) {
		return err
	}
	name, value := "RLIMIT_NOFILE", maxDescriptors()
	switch {
	case errors.Is(err, syscall.ENFILE):
		name, value = "fs.file-max", kernelSetting("fs/file-max", 0)
	case errors.Is(err, syscall.ENOMEM):
		name, value = "vm.max_map_count", maxMappings()
	}
	return fmt.Errorf("%w: %w; %s is %d, and %d of them are mapped segments and queue files", ErrLimit, err, name, value, Mapped())
}

// DefaultLimit returns the default limit of open files for a cache: half of the process's limit of mappings or of
// descriptors, whichever is lower. The Go runtime crashes if it gets no mappings.
func DefaultLimit() int { return max(8, min(maxMappings(), maxDescriptors())/2) }

func maxDescriptors() int {
	var r unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &r); err != nil {
		return 256
	}
	return int(min(r.Cur, 1<<30))
}

func maxMappings() int { return kernelSetting("vm/max_map_count", 65530) }

// kernelSetting reads a number below /proc/sys. It returns a default if that fails, as without free descriptors.
func kernelSetting(name string, otherwise int) int {
	if b, err := os.ReadFile("/proc/sys/" + name); err == nil {
		if n, err := strconv.Atoi(strings.TrimSpace(string(b))); err == nil {
			return n
		}
	}
	return otherwise
}
