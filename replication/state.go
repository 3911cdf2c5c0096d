package replication

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// stateFile is the state of the core as it is on disk, in warmlog/replication: see [layout.Sealed].
type stateFile struct {
	paths   layout.Store
	reserve *reserve.Reserve // lets a node with a full disk take over

	witness string // of this run; see [layout.NewWitness]

	// health, if set, knows whether the paths still lead to the store. The state must not vouch for another log.
	health *health.Monitor

	writing lock
	named   bool                       // the file names witness; guarded by writing
	state   atomic.Pointer[core.State] // never nil; the state is replaced and not changed
}

// savedState is the content of the file. It may lack Witness.
type savedState struct {
	core.State
	Witness string `json:"witness,omitempty"`
}

// overwrittenFiles replaces the saved identity of files that a copy was written over. The core then knows them as
// copies, although they have kept their inodes.
const overwrittenFiles = "overwritten"

var errState = kinds.New("bad-replication", "the state of replication cannot be read")

func (f *stateFile) file() layout.Sealed {
	return f.paths.ReplicationFile(errState)
}

// openState reads the state of a store. A store without one gets an identity, which the core saves when it starts.
func openState(store *warmlog.Store) (*stateFile, error) {
	f := &stateFile{paths: parts.Of(store).Paths, reserve: parts.Of(store).Reserve, writing: newLock()}
	f.health = parts.Of(store).Health
	var saved savedState
	if err := f.file().Read(&saved); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	st := &saved.State
	var shortened string
	if saved.Witness != "" && !layout.HasWitness(f.paths, saved.Witness) {
		if layout.LacksWitnesses(f.paths) {
			shortened = "an earlier Open has found the log shorter, or the store is an incomplete copy"
		} else {
			st.Files = overwrittenFiles
		}
		saved.Witness = ""
	}
	f.witness = layout.NewWitness(f.paths, saved.Witness)
	f.state.Store(st)
	if st.ID != "" {
		migrateMount(st, f.paths)
		if doubt := cmp.Or(storeDoubt(store, st), shortened); doubt != "" {
			st.Doubt, st.Covered = cmp.Or(st.Doubt, doubt), 0
		}
		return f, nil
	}
	var old format1State
	if err := f.file().Read(&old); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	st.ID, st.Own = randomID(), st.Epochs.Last().ID
	st.Copied = parts.Of(store).Ends().Written > 0 // a restored backup has no state
	if len(old.Members) > 0 || old.Guests {
		st.Boot = "unknown" // the log may have lost its end
	}
	return f, nil
}

// format1State is what a store of format 1 has beside the epochs: the slaves that may have more than the disk of
// this node, because it was not closed. Guests are slaves with RocketMQ's protocol.
type format1State struct {
	Members []string `json:"members"`
	Guests  bool     `json:"guests"`
}

// get returns the saved state.
func (f *stateFile) get() *core.State { return f.state.Load() }

// save replaces the state. It is on disk when save returns.
func (f *stateFile) save(next core.State) error {
	f.writing.lock()
	defer f.writing.unlock()
	if err := f.reserve.Spend(func() error { return f.write(next) }); err != nil {
		return fmt.Errorf("save the state of replication: %w", err)
	}
	f.state.Store(&next)
	return nil
}

// probe writes the state again, to find out whether the disk hangs. The store reports a disk that is full or has
// failed.
func (f *stateFile) probe() {
	f.writing.lock()
	defer f.writing.unlock()
	_ = f.write(*f.get())
}

// write replaces the content of the file. The caller holds writing.
func (f *stateFile) write(st core.State) error {
	if f.health != nil && f.health.Displaced() != nil {
		return f.health.Displaced()
	}
	err := f.file().Swap(savedState{st, f.witness})
	if err == nil && !f.named {
		f.named = true
		layout.KeepWitness(f.paths, f.witness)
	}
	return err
}
