package crash_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

const (
	keyWriterEnv = "WARMLOG_KEY_WRITER_DIR"
	keyedBytes   = 4 << 20 // of the log
)

// TestKeyWriterChild fills a store unless that is done, and keeps it open until its input ends.
func TestKeyWriterChild(t *testing.T) {
	dir := os.Getenv(keyWriterEnv)
	if dir == "" {
		t.Skip("skipped by design: the body of a child process")
	}
	s := storetest.Create(t, dir, warmlog.Options{SegmentSize: 1 << 20, IndexEntries: 4000})
	for i := 0; s.Stats().Written < keyedBytes; i++ {
		m := message.Message{Topic: "orders", Keys: fmt.Sprint("k", i), Body: make([]byte, 32<<10)}
		_, err := s.Append(t.Context(), &m)
		must(t, err)
		must(t, s.Dispatch(t.Context()))
	}
	if st := s.Stats(); st.OnDisk.Checkpointed < st.Written {
		must(t, s.Checkpoint(t.Context()))
	}
	fmt.Println("ready")
	_, err := io.Copy(io.Discard, os.Stdin)
	must(t, err)
}

// keyWriter is a process that has a store open.
type keyWriter struct {
	process *exec.Cmd
	input   io.Closer
}

func startKeyWriter(t *testing.T, dir string) keyWriter {
	process := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestKeyWriterChild$")
	process.Env = append(os.Environ(), keyWriterEnv+"="+dir)
	input, err := process.StdinPipe()
	must(t, err)
	output, err := process.StdoutPipe()
	must(t, err)
	must(t, process.Start())
	t.Cleanup(func() { _ = process.Wait() }) // the test may have waited already
	var line string
	waitfor.Return(t, "the start of the writer", func() { line, err = bufio.NewReader(output).ReadString('\n') })
	if line != "ready\n" {
		t.Fatalf("the writer prints %q: %v", line, err)
	}
	return keyWriter{process, input}
}

func (w keyWriter) close(t *testing.T) {
	must(t, w.input.Close())
	must(t, w.process.Wait())
}

func (w keyWriter) kill(t *testing.T) {
	must(t, w.process.Process.Kill())
	_ = w.process.Wait() // reports the signal
}

// searchScansLog checks that a store finds a key, and reports whether it has read the log for it.
func searchScansLog(t *testing.T, s *warmlog.Store) bool {
	t.Helper()
	return storetest.Cost(t, func() {
		found, err := s.FindByKey(t.Context(), warmlog.KeyQuery{Topic: "orders", Key: "k7"})
		if must(t, err); len(found.Offsets) != 1 {
			t.Fatalf("found %+v, want one message", found)
		}
	}).Bytes > keyedBytes/2
}

// oneByOne runs a test for each row. Parallel tests would count each other's reads.
func oneByOne[V any](t *testing.T, rows map[string]V, test func(*testing.T, V)) {
	for name, row := range rows {
		t.Run(name, func(t *testing.T) { test(t, row) })
	}
}

func TestReaderKeepsUsingTheIndexWhileWritersComeAndGo(t *testing.T) {
	type end = func(keyWriter, *testing.T)
	oneByOne(t, map[string][]end{
		"close first": {keyWriter.close, keyWriter.kill, keyWriter.close, keyWriter.close},
		"kill first":  {keyWriter.kill, keyWriter.kill, keyWriter.close, keyWriter.kill},
	}, func(t *testing.T, ends []end) {
		dir := t.TempDir()
		var readers []*warmlog.Store
		for run, end := range ends {
			writer := startKeyWriter(t, dir)
			readers = append(readers, storetest.Open(t, dir, warmlog.Options{}))
			end(writer, t)
			for i, reader := range readers {
				if searchScansLog(t, reader) {
					t.Errorf("after run %d, the reader that began in run %d scans the log", run, i)
				}
			}
		}
	})
}

func TestReaderTrustsTheIndexOnlyAfterAWriterHasRecovered(t *testing.T) {
	oneByOne(t, map[string]func(keyWriter, *testing.T){
		"close": keyWriter.close, "kill": keyWriter.kill,
	}, func(t *testing.T, end func(keyWriter, *testing.T)) {
		dir := t.TempDir()
		paths := layout.Store(dir)
		startKeyWriter(t, dir).kill(t) // a reader cannot tell this from a power cut
		before := storetest.Open(t, dir, warmlog.Options{})

		// This writer ends before it has repaired anything.
		lock, err := layout.AcquireLock(paths)
		must(t, err)
		beside := storetest.Open(t, dir, warmlog.Options{})
		must(t, lock.Release())
		if !searchScansLog(t, before) || !searchScansLog(t, beside) {
			t.Error("a reader trusts a file that may lack pages")
		}

		end(startKeyWriter(t, dir), t)
		if searchScansLog(t, before) || searchScansLog(t, beside) {
			t.Error("a reader scans the log after the recovery")
		}
	})
}
