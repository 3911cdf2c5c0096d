//go:build linux

package overlay

// edit changes a file of Go's standard library.
type edit struct {
	file     string // below GOROOT/src
	old, new string // old must occur exactly once; if it is empty, new is appended
}

// after returns an edit that inserts lines after one.
func after(file, line, added string) edit { return edit{file, line + "\n", line + "\n" + added + "\n"} }

// edits were written for Go 1.26. They call the functions in runtime.go.txt.
var edits = []edit{
	// One seed decides the order of maps, selects, timers and runnable goroutines. The main goroutine draws the seeds
	// of hashes while it initializes the packages.
	{"runtime/rand.go", "\tglobalRand.state.Init(*seed)\n", "\tclear(seed[:])\n\tglobalRand.state.Init(*seed)\n"},
	after("runtime/rand.go", "\nfunc rand() uint64 {",
		"if gp := getg(); simOn && gp.bubble != nil || gp.goid == 1 { return simNext() }"),
	{"runtime/select.go", "j := cheaprandn(", "j := simBelow("},
	{"runtime/time.go", "t.rand = cheaprand()", "t.rand = simBelow(1 << 31)"},
	{
		"runtime/proc.go", "if randomizeScheduler && next && randn(2) == 0 {",
		"if simOn && next && gp.bubble != nil && simBelow(2) == 0 {",
	},
	{"runtime/proc.go", "if pp.schedtick%61 == 0 && ", "if (!simOn && pp.schedtick%61 == 0 || simOn && simDue()) && "},

	// Real time has no effect: no goroutine loses its processor by it, not even in a system call, and no mutex starves.
	after("runtime/proc.go", "func retake(now int64) uint32 {", "if simOn { return 0 }"),
	after("runtime/sema.go", "func internal_sync_nanotime() int64 {", "if simOn { return 1 }"),

	// The clock goes on while a goroutine waits for a mutex, so the holder of that can wait for a slow disk.
	after("runtime/runtime2.go", "var isIdleInSynctest = [len(waitReasonStrings)]bool{",
		"waitReasonSyncMutexLock: true, waitReasonSyncRWMutexRLock: true, waitReasonSyncRWMutexLock: true,"),

	// A goroutine can be delayed before each lock.
	after("sync/mutex.go", "\tisync \"internal/sync\"", `"internal/runtime/sys"; "runtime"`),
	after("sync/mutex.go", "func (m *Mutex) Lock() {", "runtime.SimYield(sys.GetCallerPC())"),
	after("sync/rwmutex.go", "\t\"internal/race\"", `"internal/runtime/sys"; "runtime"`),
	after("sync/rwmutex.go", "func (rw *RWMutex) RLock() {", "runtime.SimYield(sys.GetCallerPC())"),

	// The children of a context end in the order of their creation, and not in that of their addresses.
	after("context/context.go", "\t\"errors\"", `"maps"; "slices"`),
	{"context/context.go", "children map[canceler]struct{}", "children map[canceler]int"},
	{"context/context.go", "make(map[canceler]struct{})", "make(map[canceler]int)"},
	{"context/context.go", "p.children[child] = struct{}{}", "lastChild++; p.children[child] = lastChild"},
	{
		"context/context.go", "for child := range c.children {",
		"for _, child := range slices.SortedFunc(maps.Keys(c.children), c.byAge) {",
	},
	{"context/context.go", "", "var lastChild int\n"},
	{"context/context.go", "", "func (c *cancelCtx) byAge(a, b canceler) int { return c.children[a]-c.children[b] }\n"},

	// A select visits its channels in that order, too. Each timer then draws its rank among those of the same time.
	after("runtime/chan.go", "\tbubble   *synctestBubble", "serial uintptr"),
	after("runtime/chan.go", "\tc.dataqsiz = uint(size)", "c.serial = lastChannel.Add(1)"),
	{"runtime/chan.go", "", "var lastChannel atomic.Uintptr\n"},
	{"runtime/select.go", "return uintptr(unsafe.Pointer(c))", "return c.serial"},

	// Each sync passes here, so the product needs no hook. Its argument is no pointer, so the stack may move.
	after("syscall/syscall_linux.go", "func Syscall(trap, a1, a2, a3 uintptr) (r1, r2 uintptr, err Errno) {",
		"if SimBeforeSync != nil && (trap == SYS_FSYNC || trap == SYS_FDATASYNC || trap == simSyncfs) {\n"+
			"SimBeforeSync(int(a1), trap == simSyncfs) }"),
	{"syscall/syscall_linux.go", "", "var SimBeforeSync func(fd int, isWhole bool)\n"},

	// So do the two system calls that report residency.
	after("syscall/syscall_linux.go", "func Syscall(trap, a1, a2, a3 uintptr) (r1, r2 uintptr, err Errno) {",
		"if SimHidesResidency && trap == SYS_MINCORE { return 0, 0, ENOSYS }"),
	after("syscall/syscall_linux.go",
		"func Syscall6(trap, a1, a2, a3, a4, a5, a6 uintptr) (r1, r2 uintptr, err Errno) {",
		"if SimHidesResidency && trap == simCachestat { return 0, 0, ENOSYS }"),
	{"syscall/syscall_linux.go", "", "var SimHidesResidency bool\n"},

	// A run ends its process itself.
	{"testing/newcover.go", "", "func SimWriteCoverage() { if cover.mode != \"\" { coverReport() } }\n"},
}
