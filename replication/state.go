package replication

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/layout"
	"github.com/warmlog/warmlog/message"
)

// state is what a node records about its log and its role, in warmlog/replication: see [layout.Sealed].
type state struct {
	// ID identifies the store.
	ID     string `json:"id"`
	Epochs epochs `json:"epochs"`
	// Own is the ID of the last epoch that this node began as the master.
	Own string `json:"own,omitempty"`
	// Elected: a lease has elected the masters of this group.
	Elected bool `json:"elected,omitempty"`
	// Incomplete is the physical offset up to which an interrupted copy of another log has to continue; 0: there is none.
	Incomplete int64 `json:"incomplete,omitempty"`
	// Boot identifies the start of the machine since which the log has been complete; empty: the node was closed.
	Boot string `json:"boot,omitempty"`

	// A promotion outlasts restarts with the former configuration. Promoted: the node is the master. Master: it is a
	// slave of the node with this address. Former is the address of a master that does not know of the promotion yet.
	Promoted bool   `json:"promoted,omitempty"`
	Master   string `json:"master,omitempty"`
	Former   string `json:"former,omitempty"`
	// Slaves are the addresses of the other slaves of this group, by name.
	Slaves map[string]string `json:"slaves,omitempty"`
}

// stateFile is the state on disk and in memory.
type stateFile struct {
	paths layout.Store

	mu    sync.Mutex            // held by update
	state atomic.Pointer[state] // never nil; the state is replaced and not changed
}

var errState = message.NewKind("bad-replication", "the state of replication cannot be read")

func (f *stateFile) file() layout.Sealed {
	return layout.Sealed{Path: f.paths.Replication(), Name: "state", Kind: errState}
}

// openState reads the state of the store in a directory. A store without one gets an identity.
func openState(dir string) (*stateFile, error) {
	f := &stateFile{paths: layout.Store(dir)}
	st := &state{}
	if err := f.file().Read(st); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	f.state.Store(st)
	if st.ID != "" {
		return f, nil
	}
	var old format1State
	if err := f.file().Read(&old); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return f, f.update(func(s *state) {
		s.ID, s.Own = randomID(), s.Epochs.last().ID
		if len(old.Members) > 0 || old.Guests {
			s.Boot = "unknown" // the log may have lost its end
		}
	})
}

// format1State is what the release 4e9b361 records beside the epochs: the slaves that may have more than the disk of
// this node, because it was not closed. Guests are slaves with RocketMQ's protocol.
type format1State struct {
	Members []string `json:"members"`
	Guests  bool     `json:"guests"`
}

// get returns the current state.
func (f *stateFile) get() state { return *f.state.Load() }

// update changes the state. It is on disk when update returns.
func (f *stateFile) update(change func(*state)) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := f.get()
	change(&next)
	if err := f.file().Write(next); err != nil {
		return fmt.Errorf("save the state of replication: %w", err)
	}
	f.state.Store(&next)
	return nil
}

// bootID identifies the current start of the machine, or of this process if that is not known. A process that was killed
// loses nothing of its log, but a machine that was restarted can.
var bootID = sync.OnceValue(func() string {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil { // only Linux has it
		return process
	}
	return strings.TrimSpace(string(id))
})
