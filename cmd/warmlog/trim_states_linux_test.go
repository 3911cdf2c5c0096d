package main

import (
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/node"
)

func TestTrimSavesTheStatesOfAKilledNodeOnAFullDisk(t *testing.T) {
	t.Parallel()
	eachKilledNode(t, func(t *testing.T, killed string, state nodeState) {
		disk := disktest.Tmpfs.New(t, 256)
		dir := filepath.Join(disk, "store")
		disktest.Run(t, "cp", "-a", killed, dir)
		filler := disktest.Fill(t, disk)
		// The recovery notes that it has no space to write the unsynced segments again.
		out, notes, code := toolWith(t, "", "trim", dir, "--topic", "orders", "--below", "350", "--json")
		if code != exitGood {
			t.Fatalf("exit %d, %s", code, notes)
		}
		if got := lines[trimJSON](t, out)[0]; got.DeletedSegments < 5 {
			t.Errorf("trim has not freed the disk: %+v", got)
		}
		disktest.Free(t, filler)
		withNode(t, dir, func(n *node.Node) { state.want(t, n, 7) })
	})
}
