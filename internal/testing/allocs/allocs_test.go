package allocs

import "testing"

var kept, keptElsewhere []byte

func below(frames int, f func()) {
	if frames == 0 {
		f()
		return
	}
	below(frames-1, f)
}

// elsewhere returns a function that lets another goroutine allocate a tiny and a larger object, and waits for that.
func elsewhere(t *testing.T) func() {
	asked, done := make(chan bool), make(chan bool)
	t.Cleanup(func() { close(asked) })
	go func() {
		for range asked {
			for _, size := range []int{1, 1024} {
				keptElsewhere = make([]byte, size)
			}
			done <- len(keptElsewhere) > 0
		}
	}()
	return func() {
		asked <- true
		<-done
	}
}

func TestOneAllocationIsCounted(t *testing.T) {
	for _, size := range []int{1, 8, 16, 100, 40 << 10} {
		for _, frames := range []int{0, 100} {
			got := PerCall(t, func() { below(frames, func() { kept = make([]byte, size) }) })
			if got.Objects != 1 || got.Bytes < int64(size)-1 {
				t.Errorf("%d bytes below %d frames count as %+v", len(kept), frames, got)
			}
		}
	}
}

func TestOtherGoroutinesCountOnlyForTheProcess(t *testing.T) {
	other := elsewhere(t)
	if got := PerCall(t, other); got.Objects != 0 {
		t.Errorf("a call without an allocation has %+v", got)
	}
	if got := PerCall(t, func() { kept = make([]byte, 64); other() }); got.Objects != 1 || got.Bytes >= 128 {
		t.Errorf("a call with one allocation has %+v", got)
	}
	if got := InProcess(t, other); got.Objects < 2 || got.Bytes < 1024 {
		t.Errorf("the process has %+v", got)
	}
}

func TestParallelTestCannotMeasure(t *testing.T) {
	t.Parallel()
	defer func() {
		if recover() == nil {
			t.Error("the measurement was accepted")
		}
	}()
	InProcess(t, func() {})
}
