package layout

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/warmlog/warmlog/internal/base/fsutil"
)

// Stage is the progress of a takeover. The values are stored.
type Stage uint8

const (
	// NoTakeover: RocketMQ has never written the store, or its next writer has left no mark of that.
	NoTakeover Stage = iota
	// Found: no broker has opened the store since RocketMQ. Other writers leave this stage as it is.
	Found
	// Accepted: a broker has checked the store. It imports the waiting work when it is the master.
	Accepted
	// Imported: the log has had a complete import.
	Imported
)

// Takeover is the content of warmlog/takeover.
type Takeover struct {
	Stage Stage `json:"stage"`
	// Begin is the physical offset at which RocketMQ's log began.
	Begin int64 `json:"begin,omitempty"`
	// End is the physical offset at which the log ended when a broker accepted the store.
	End int64 `json:"end,omitempty"`
	// LogOnly is set if the log is copied from a RocketMQ master. Files of RocketMQ in the store are then outdated.
	LogOnly bool `json:"logOnly,omitempty"`
	// ProgressSaved is the time at which a killed RocketMQ broker last saved the progress of consumers, in ms since
	// 1970. It is 1 if it never has, and 0 if the progress is complete.
	ProgressSaved int64 `json:"progressSaved,omitempty"`
}

func (s Store) Takeover() string { return s.in("warmlog/takeover") }

// ReadTakeover returns the state of the takeover of a store. A torn or corrupt file counts as [Found], from which all
// steps can be repeated.
func ReadTakeover(s Store) Takeover {
	if writtenByRocketMQ(s) {
		return foundTakeover(s)
	}
	if !exists(s.Takeover()) {
		return Takeover{}
	}
	var t Takeover
	text, err := os.ReadFile(s.Takeover())
	if cmp.Or(err, VerifyChecksum(s.Takeover(), text), json.Unmarshal(text, &t)) != nil || t.Stage == NoTakeover {
		return Takeover{Stage: Found}
	}
	return t
}

// foundTakeover describes a store that RocketMQ has written last.
func foundTakeover(s Store) Takeover {
	t := Takeover{Stage: Found}
	if segments, _ := fsutil.List(s.CommitLog()); len(segments) > 0 {
		t.Begin, _ = ParseFileName(filepath.Base(segments[0]))
	}
	if !exists(s.Abort()) {
		return t
	}
	t.ProgressSaved = 1
	for _, name := range []string{"consumerOffset.json", "consumerOffset.json.bak"} {
		if st, err := os.Stat(filepath.Join(s.Config(), name)); err == nil {
			t.ProgressSaved = max(t.ProgressSaved, st.ModTime().UnixMilli())
		}
	}
	return t
}

// RecordRocketMQMaster records that the log is copied from a RocketMQ master, unless the store has a takeover already.
func RecordRocketMQMaster(s Store) error {
	if exists(s.Takeover()) {
		return nil
	}
	return WriteTakeover(s, Takeover{Stage: Accepted, LogOnly: true})
}

// WriteTakeover saves the state of a takeover. The caller holds the lock. A full disk can leave the file empty.
func WriteTakeover(s Store, t Takeover) error {
	path := s.Takeover()
	text, err := json.Marshal(t)
	if err == nil {
		err = fsutil.MkdirAll(filepath.Dir(path), 0o750)
	}
	if err == nil {
		err = fsutil.WriteFile(path, AddChecksum(text), 0o640)
	}
	if err == nil || fsutil.NoSpace(err) && exists(path) {
		err = fsutil.SyncEach([]string{path, filepath.Dir(path), string(s)})
	}
	if err != nil {
		return fmt.Errorf("record the takeover of the store: %w", err)
	}
	return nil
}
