package config

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/base/textfile"
	"github.com/warmlog/warmlog/internal/broker/typed"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// origin is how a setting was configured when the broker started.
type origin struct {
	Configured string `json:"configured"`
	Given      bool   `json:"given,omitempty"` // by a flag or the configuration file
}

// kept is a change of one setting. It holds for as long as the origin of the setting stays the same.
type kept struct {
	Value string `json:"value"`
	origin
	// KeepsByDefault is missing in the files of brokers whose defaults deleted messages: see [Keeper.valueOf].
	KeepsByDefault bool `json:"keepsByDefault,omitempty"`
}

// Keeper has the settings of a running broker, and keeps their changes in a file of its store. All methods may be
// called concurrently.
type Keeper struct {
	configured Settings
	given      Given
	asWritten  map[string]string
	now        atomic.Pointer[Settings]

	mu    sync.Mutex
	saved map[string]kept // the content of the file, by setting; guarded by mu
	open  bool            // the file may be written; guarded by mu
	// needsChecksum is set until a save replaces a file that has none, or does not match it. Guarded by mu.
	needsChecksum bool
}

// NewKeeper returns a keeper whose settings are the configured ones until Load.
func NewKeeper(configured Settings, given Given) *Keeper {
	k := &Keeper{configured: configured, given: given}
	k.now.Store(&configured)
	return k
}

// SetAsWritten passes [File.AsWritten], before Load. The file has these values as the origins of changes, and not
// those that apply. Without them Load would drop saved changes, such as a longer retention.
func (k *Keeper) SetAsWritten(values map[string]string) { k.asWritten = values }

// Now returns the settings that are in effect. The caller must not change them.
func (k *Keeper) Now() *Settings { return k.now.Load() }

func (k *Keeper) path() string {
	return filepath.Join(layout.Store(k.configured.Dir).Config(), "warmlogSettings.json")
}

// Load reads the file, and applies the changes that still hold. It can be called again.
func (k *Keeper) Load() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	saved, err := readChanges(k.path())
	isCorrupt := errors.Is(err, layout.ErrChecksum)
	k.needsChecksum = isCorrupt || len(saved) > 0 && layout.LacksChecksum(k.path())
	if err != nil && !isCorrupt {
		return fmt.Errorf("%s: %w; remove the file to drop the changes of settings", k.path(), err)
	}
	s := k.configured
	if isCorrupt { // a lost change may have raised a limit, so none deletes until an operator sets it again
		s.Retention.MaxAge, s.Retention.MaxBytes, s.Retention.DeleteAbove = 0, 0, 0
	}
	for _, r := range s.Table() {
		if value, holds := k.valueOf(saved[r.Name], r); holds && r.Live {
			if _, err := r.apply(&Properties{{Key: r.Name, Value: value}}); err != nil {
				return fmt.Errorf("%s: %w", k.path(), err)
			}
		}
	}
	k.saved = saved
	k.now.Store(&s)
	return nil
}

// valueOf returns the value of a saved change of a row, and whether the change still holds.
//
// A change without KeepsByDefault was made to defaults that deleted after 72 hours, and above 85 % disk use. Its origin
// has these defaults, and it holds although they are gone. Its value can have the 85, too, because the three limits of
// the disk are saved together. The operator has not chosen that limit, so it does not apply.
func (k *Keeper) valueOf(change kept, r Setting) (value string, holds bool) {
	now := k.originOf(r)
	if change.origin == now || change.KeepsByDefault {
		return change.Value, change.origin == now
	}
	isNamed := func(key string) bool { return slices.Contains(k.given, key) }
	switch {
	case r.Name == "retention" && now == origin{Configured: "0s"}:
		return change.Value, change.origin == origin{Configured: "72h0m0s"}
	case r.Name == "disk-limits" && !slices.ContainsFunc([]string{r.Name, deleteAboveKey, forciblyKey}, isNamed):
		now.Configured = strings.Replace(now.Configured, ",0,", ",85,", 1)
		return strings.Replace(change.Value, ",85,", ",0,", 1), change.origin == now
	}
	return "", false
}

func readChanges(path string) (changes map[string]kept, err error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = layout.VerifyChecksum(path, data)
	}
	if err == nil {
		data, err = textfile.Decode(data)
	}
	if err == nil {
		err = json.Unmarshal(data, &changes)
		delete(changes, layout.ChecksumMember)
	}
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		err = fmt.Errorf("offset %d: %w", syntax.Offset, err)
	}
	return changes, err
}

// originOf returns the origin of a row that has its configured value.
func (k *Keeper) originOf(r Setting) origin {
	o := origin{cmp.Or(k.asWritten[r.Name], r.Value.String()), k.given.Has(r.Name)}
	if r.Name == "in-sync" { // the file has 0 for the default, too, and tells the two apart by Given
		o.Given = o.Given || o.Configured == "0"
		o.Configured = strings.Replace(o.Configured, typed.AutoAcks, "0", 1)
	}
	return o
}

// changes returns the settings that differ from the configured ones.
func (k *Keeper) changes() map[string]kept {
	configured, now := k.configured, *k.Now()
	all, rows := map[string]kept{}, now.Table()
	for i, r := range configured.Table() {
		if value := rows[i].Value.String(); r.Live && value != r.Value.String() {
			all[r.Name] = kept{Value: value, origin: k.originOf(r), KeepsByDefault: true}
		}
	}
	return all
}

// Changed returns the settings that differ from the configuration: see [Settings.Changes].
func (k *Keeper) Changed() []string {
	now, configured := *k.Now(), k.configured
	return now.Changes(&configured)
}

// Warnings returns those that a file would cause with the limits of the disk that changes have set.
func (k *Keeper) Warnings() []string {
	var n notices
	if !k.configured.refusesFirst() {
		n.addOrderOfLimits(k.Now())
	}
	return n.texts()
}

// Superseded returns the changes in the file that do not hold any more, as NAME=VALUE. The next save drops them.
func (k *Keeper) Superseded() (list []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	changes := k.changes()
	for _, name := range slices.Sorted(maps.Keys(k.saved)) {
		if _, holds := changes[name]; !holds {
			list = append(list, name+"="+k.saved[name].Value)
		}
	}
	return list
}

// Open lets the keeper write its file. The caller holds the lock of the store from the last Load until Close.
func (k *Keeper) Open() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.open = true
}

// Close waits for a running change, and refuses later ones.
func (k *Keeper) Close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.open = false
}

var errClosed = errors.New("the broker stops")

// Change replaces the settings by the result of apply, which puts them into effect, and saves them. If only the saving
// fails, as on a full disk, they stay in effect, and a later Save tries again.
func (k *Keeper) Change(apply func() (Settings, error)) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.open {
		return errClosed
	}
	next, err := apply()
	if err != nil {
		return err
	}
	k.now.Store(&next)
	if err := k.saveLocked(); err != nil {
		return fmt.Errorf("the change is in effect, but not saved yet: %w", err)
	}
	return nil
}

// Save writes the file if it is out of date, and the keeper is open.
func (k *Keeper) Save() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.saveLocked()
}

func (k *Keeper) saveLocked() error {
	changes := k.changes()
	isCurrent := !k.needsChecksum && maps.Equal(changes, k.saved)
	if !k.open || isCurrent {
		return nil
	}
	dir := filepath.Dir(k.path())
	err := fsutil.MkdirAll(dir, 0o750)
	if err == nil {
		err = layout.Replace(k.path(), func(f *os.File) error {
			text, _ := json.MarshalIndent(changes, "", "\t") // cannot fail
			_, err := f.Write(append(layout.AddChecksum(text), '\n'))
			return err
		})
	}
	if err == nil {
		err = fsutil.SyncDir(filepath.Dir(dir))
	}
	if err == nil {
		k.saved, k.needsChecksum = changes, false
	}
	return err
}
