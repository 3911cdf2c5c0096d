package naming

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/base/textfile"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// rosterFile is the name of the roster's file, beside that of the key-value pairs.
const rosterFile = "warmlogBrokers.json"

const (
	// minWarmUp covers the brokers that the file lacks. A registrar tries again after retryPause.
	minWarmUp = time.Second
	// ownReturn is how long a server awaits a group that registers with Registration.AllTopics. Its registrar notices
	// the lost connection within rivalInterval, and a failed attempt ends after answerTimeout.
	ownReturn = 10 * time.Second
	// foreignReturn is that time for other groups. RocketMQ's brokers register every 30 s.
	foreignReturn = 35 * time.Second
)

// roster remembers which groups were in the routes, so that a server that has restarted can tell when its table is
// complete. Until then it would deny topics and omit groups (TestRestartedServerGivesNoPartialRoute). The zero value
// has no file, and awaits nothing.
//
// A group stays in the roster for ownReturn after it has left: a broker often stops just before its name service.
type roster struct {
	mu      sync.Mutex
	path    string
	began   time.Time            // of the server; zero: it does not serve yet
	groups  map[string]attendant // by name
	awaited map[string]bool      // the groups of the file that have not registered their topics
	unsaved bool
	failing bool // the last save has failed
}

// attendant is a group in the roster.
type attendant struct {
	IsForeign bool `json:"foreign,omitempty"` // see foreignReturn

	seen time.Time // when it was last in the routes
}

func (a attendant) returnTime() time.Duration {
	if a.IsForeign {
		return foreignReturn
	}
	return ownReturn
}

// open reads a file, which may be missing. After an error the roster awaits no group.
func (r *roster) open(path string) error {
	var groups map[string]attendant
	text, err := os.ReadFile(path)
	if err == nil {
		err = textfile.DecodeJSON(text, &groups)
		delete(groups, layout.ChecksumMember)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.path, r.groups, r.awaited = path, map[string]attendant{}, map[string]bool{}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read %s: %w", path, err)
	}
	for name, group := range groups {
		r.groups[name], r.awaited[name] = group, true
	}
	return nil
}

// begin starts the times of waiting, unless they have started. It returns false if the roster has no file.
func (r *roster) begin(now time.Time) (waits bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.began.IsZero() {
		r.began = now
	}
	return r.path != ""
}

// update takes the groups that have routes, each with whether it is foreign. It returns the names that it has awaited
// in vain, sorted, and whether the wait is over.
func (r *roster) update(present map[string]bool, now time.Time) (lost []string, isComplete bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.began.IsZero() || r.path == "" {
		return nil, false
	}
	for name, isForeign := range present {
		old, isKnown := r.groups[name]
		isForeign = isForeign && (!isKnown || old.IsForeign) // a slave alone, or a starting master, does not show that
		r.unsaved = r.unsaved || !isKnown || old.IsForeign != isForeign
		r.groups[name] = attendant{isForeign, now}
		delete(r.awaited, name)
	}
	for name, group := range r.groups {
		switch {
		case r.awaited[name] && now.Sub(r.began) >= group.returnTime():
			lost = append(lost, name)
		case r.awaited[name] || now.Sub(group.seen) < ownReturn:
			continue
		}
		delete(r.groups, name)
		delete(r.awaited, name)
		r.unsaved = true
	}
	slices.Sort(lost)
	return lost, len(r.awaited) == 0 && now.Sub(r.began) >= minWarmUp
}

// missing returns the names that are still awaited, sorted.
func (r *roster) missing() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Keys(r.awaited))
}

// save writes the file if it is out of date. isNew is set for the first of several failures. The goroutine that calls
// update also calls save.
func (r *roster) save() (isNew bool, err error) {
	r.mu.Lock()
	if !r.unsaved {
		r.mu.Unlock()
		return false, nil
	}
	text, _ := json.Marshal(r.groups) // cannot fail
	r.mu.Unlock()
	err = replaceFile(r.path, text)
	r.mu.Lock()
	defer r.mu.Unlock()
	isNew = err != nil && !r.failing
	r.unsaved, r.failing = err != nil, err != nil
	return isNew, err
}
