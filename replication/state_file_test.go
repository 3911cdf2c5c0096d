package replication_test

import (
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/warmlog/warmlog/internal/files/layout"
)

// stateFields has the fields of the state of replication. They stay text, because a float64 would round large offsets.
type stateFields map[string]json.RawMessage

// editState changes the state of replication in a store.
func editState(t *testing.T, dir string, change func(stateFields)) {
	t.Helper()
	state := stateFieldsOf(t, dir)
	change(state)
	must(t, sealedState(dir).Write(state))
}

func stateFieldsOf(t *testing.T, dir string) (state stateFields) {
	t.Helper()
	must(t, sealedState(dir).Read(&state))
	return state
}

func sealedState(dir string) layout.Sealed {
	return layout.Store(dir).ReplicationFile(nil)
}

func (s stateFields) text(t *testing.T, field string) (text string) {
	t.Helper()
	must(t, json.Unmarshal(s[field], &text))
	return text
}

// reboot makes a closed store look as if its machine was restarted while it was open.
func reboot(t *testing.T, dir string) {
	t.Helper()
	editState(t, dir, func(s stateFields) { s["boot"] = []byte(`"before the restart of the machine"`) })
}

func TestRebootKeepsLargeOffsets(t *testing.T) {
	dir, never := t.TempDir(), strconv.FormatInt(math.MaxInt64, 10)
	must(t, os.MkdirAll(filepath.Dir(sealedState(dir).Path), 0o755))
	must(t, sealedState(dir).Write(stateFields{"shown": []byte(never)}))
	reboot(t, dir)
	if got := string(stateFieldsOf(t, dir)["shown"]); got != never {
		t.Errorf("the offset is %s, want %s", got, never)
	}
}
