package fsutil

import "golang.org/x/sys/unix"

// ownerCapabilities let a process give a file away, open it afterwards, and still change its mode and flags or remove
// it from a sticky directory. Source: capabilities(7).
const ownerCapabilities = 1<<unix.CAP_CHOWN | 1<<unix.CAP_DAC_OVERRIDE | 1<<unix.CAP_FOWNER

// canActAsOwner reports whether root can give files to the owner of a path, and still use them like its own.
func canActAsOwner(path string) bool {
	var sets [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	if err != nil || sets[0].Effective&ownerCapabilities != ownerCapabilities {
		return false
	}
	// A user namespace shows an unmapped owner by the overflow ID, which can also be that of a mapped user. The
	// kernel grants O_NOATIME only if the namespace has the true owner. Source: open(2).
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_NOATIME|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err == nil {
		_ = unix.Close(fd)
	}
	return err != unix.EPERM && err != unix.EACCES // other errors, such as too many open files, are not about the owner
}
