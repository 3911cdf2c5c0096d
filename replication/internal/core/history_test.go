package core

import "testing"

func TestExpiredLogIsNotBehindAnOlderBackup(t *testing.T) {
	expired := History{Epochs: line("1a@0"), Min: 500, End: 500}
	if expired.isBehind(&History{End: 200}) {
		t.Error("the log goes back to the backup, and would use its offsets again")
	}
	if !expired.isBehind(&History{Min: 300, End: 700}) {
		t.Error("the log is preferred to a backup with later records")
	}
}
