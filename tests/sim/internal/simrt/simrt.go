// Package simrt is how the simulation controls Go's runtime. The functions work only in a program that package overlay
// has built: that replaces this file. So the simulation is ordinary Go for the compiler, vet and the linters.
package simrt

// IsPresent reports whether this program was built with the overlay.
const IsPresent = false

// Seed makes the next bubble of testing/synctest a function of a seed: its random numbers, the order of its maps,
// selects and timers, and the order in which its goroutines run. The program must have one processor.
//
// A goroutine then loses the processor only where it waits or locks a mutex. Before a lock, it sometimes lets the
// others run first, or sleeps for up to 32 ms. The seed selects a few functions in which that is frequent.
func Seed(uint64) {}

// Atomically runs a function without the delays before locks.
func Atomically(do func()) { do() }

// BeforeSync sets the function that is called before each fsync and fdatasync, and before each syncfs with isWhole set.
// It may sleep.
func BeforeSync(func(fd int, isWhole bool)) {}

// HideResidency makes mincore and cachestat fail from now on. All pages of a tmpfs are resident, so a store would never
// make a cold read. Without these calls, it treats the records beyond its threshold as not resident.
func HideResidency() {}

// WriteCoverage writes the profile of -test.coverprofile, if the program was built with coverage. Package testing does
// that only when all tests have returned, which a run that breaks a rule never does.
func WriteCoverage() {}
