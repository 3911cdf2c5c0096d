package workqueue_test

import (
	"testing"

	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestHoldersClaimAndAcknowledgeOnAFullDisk(t *testing.T) {
	n := startCrowded(t, 2)
	n.expect(workqueue.Request{Holder: "ann"}, "a1a1")
	n.ackOffsets(1, 0)
	claimed := n.claim(workqueue.ClaimOptions{Holder: "bob"}, n.pending(0)...)
	if !n.isUnsaved() {
		t.Fatal("the disk is not full")
	}
	disktest.Free(t, n.filler)
	waitfor.Equal(t, "unsaved progress", false, func() bool {
		n.wantPending(claimed[0]) // each call tries to save
		return n.isUnsaved()
	})
	n.crash().wantPending(claimed[0])
}
