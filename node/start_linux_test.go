package node_test

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

func TestGroupStartsOnAFullDisk(t *testing.T) {
	t.Parallel()
	m, disk := newMember(t, "a"), disktest.Tmpfs.New(t, 16)
	m.dir = filepath.Join(disk, "store")
	m.open().put(0, "old", 3)
	storetest.FillDisk(t, m.Store(), disk)
	var err error
	for err == nil {
		_, err = m.Append(t.Context(), &message.Message{Topic: "other", Body: make([]byte, 1000)})
	}
	if !errors.Is(err, warmlog.ErrNoSpace) {
		t.Fatal(err)
	}
	m.getsFromTheEnd(0)
	m.hasOffset(3)

	killed := newMember(t, "a")
	killed.dir = storetest.CopyRunning(t, m.dir)
	killed.open().hasOffset(3)
}
