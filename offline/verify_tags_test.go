package offline_test

import (
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/offline"
)

// A pull with a filter skips a message by the tag code alone, so no reader notices a wrong one.
func TestVerifyFindsACorruptTagCode(t *testing.T) {
	t.Parallel()
	const messages, tagCodeAt = 3, 12
	dir := t.TempDir()
	s := storetest.Create(t, dir, warmlog.Options{})
	for _, tag := range [messages]string{"paid", "", "shipped"} {
		_, err := s.Append(t.Context(), &message.Message{Topic: "orders", Tags: tag})
		must(t, err)
	}
	must(t, s.Close())
	path := filepath.Join(dir, "consumequeue", "orders", "0", "00000000000000000000")
	for entry := int64(0); entry < messages*consumequeue.EntrySize; entry += consumequeue.EntrySize {
		for at := entry + tagCodeAt; at < entry+consumequeue.EntrySize; at++ {
			for _, bit := range []int{0, 7} {
				storetest.Flip(t, path, at, bit)
				_, found := storetest.Verify(t, dir)
				if len(found) != 1 || found[0].File != path || found[0].Offset != entry {
					t.Errorf("bit %d of byte %d: %v", bit, at, found)
				}
				storetest.Flip(t, path, at, bit)
			}
		}
	}

	storetest.Flip(t, path, tagCodeAt+7, 0)
	_, err := offline.Repair(t.Context(), dir, warmlog.Options{}, false)
	if _, found := storetest.Verify(t, dir); err != nil || len(found) > 0 {
		t.Errorf("after a repair (%v): %v", err, found)
	}
}
