package upgrade_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// appendBatch appends three messages with checksums of their whole records, and returns their places.
func appendBatch(t *testing.T, s *warmlog.Store) []warmlog.Appended {
	t.Helper()
	var batch []*message.Message
	for _, body := range []string{"one", "two", "three"} {
		batch = append(batch, &message.Message{Topic: "orders", Tags: "paid", Body: []byte(body)})
	}
	placed, err := s.Put(t.Context(), warmlog.PutOptions{Durability: warmlog.Written}, batch...)
	storetest.Must(t, err)
	return placed
}

func TestReleasesReplicateAndReadBatch(t *testing.T) {
	t.Parallel()
	eachRelease(t, replicateAndReadBatch)
}

func replicateAndReadBatch(t *testing.T, old release) {
	tool := old.tool(t)
	s := storetest.Create(t, t.TempDir(), warmlog.Options{RecordCRC: true, Role: getmessage.Slave})
	master, err := replication.Start(s, replication.Options{Name: "master", Listen: "127.0.0.1:0", Acks: 1})
	storetest.Must(t, err)
	defer master.Close()
	copied := t.TempDir()
	slave := exec.Command(tool, "replicate", "--from", master.Address().String(), "--dir", copied)
	defer testproc.Launch(t, slave).Kill()
	waitfor.Call(t, "the slave", master.WaitForSlaves)
	appendBatch(t, s)
	old.run(t, "verify", copied)
	got, want := old.run(t, "cat", "--json", copied), today.run(t, "cat", "--json", s.Dir())
	if !bytes.Equal(got, want) || bytes.Count(got, []byte("\n")) != 3 {
		t.Errorf("the release prints\n%s, want\n%s", got, want)
	}
}

// Release 0.2 keeps the first records of a torn batch, and appends after them.
func TestMessagesAfterTornBatchOfFirstReleaseStay(t *testing.T) {
	t.Parallel()
	tool := firstRelease.tool(t)
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	last := appendBatch(t, s)[2]
	dir := storetest.CopyRunning(t, s.Dir())
	segment := filepath.Join(layout.Store(dir).CommitLog(), layout.FileName(0))
	storetest.WriteAt(t, segment, last.PhysicalOffset, make([]byte, last.Size))
	add := exec.CommandContext(t.Context(), tool, "append", dir, "--topic", "orders")
	add.Stdin = strings.NewReader("later\n")
	storetest.Must(t, add.Run())

	storetest.Must(t, os.RemoveAll(layout.Store(dir).ConsumeQueue())) // Open reads the whole log
	s = storetest.Create(t, dir, warmlog.Options{})
	var bodies []string
	for v, err := range s.Messages(t.Context(), "orders", 0, 0) {
		storetest.Must(t, err)
		bodies = append(bodies, string(v.Body()))
	}
	if got := strings.Join(bodies, " "); got != "one two later" {
		t.Errorf("read %q", got)
	}
}
