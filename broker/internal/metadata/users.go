package metadata

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/base/textfile"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/tables"
)

const maxUsersFile = 4 << 20 // bytes

// Users stores the users of a broker. An acl.Table is defined as this type, and converts to it. U is always acl.User,
// which this package cannot import. All methods may be called concurrently.
type Users[U any] struct {
	path  string
	admin remoting.Credentials
	rules UserRules[U]
	aead  cipher.AEAD
	users atomic.Pointer[tables.Configs[U]] // a stored value is never changed

	mu    sync.Mutex         // held while users is replaced or saved
	saved *tables.Configs[U] // the content of the file, or nil if there is none; guarded by mu
	// lacksChecksum is set if an earlier release or an editor has written the file. Guarded by mu.
	lacksChecksum bool
}

// UserRules are what [Users] needs to know about a user.
type UserRules[U any] struct {
	MaxName int // bytes
	Check   func(name string, u *U) error
	Clone   func(U) U
}

// LoadUsers reads a file of users, if it exists.
func LoadUsers[U any](path string, admin remoting.Credentials, rules UserRules[U]) (*Users[U], error) {
	t := &Users[U]{path: path, admin: admin, rules: rules}
	t.users.Store(new(tables.Configs[U]))
	if err := t.Reload(); err != nil {
		return nil, err
	}
	key, err := hkdf.Key(sha256.New, []byte(admin.SecretKey), []byte(admin.AccessKey), "warmlog users", 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	t.aead, err = cipher.NewGCMWithRandomNonce(block)
	return t, err
}

// Admin returns the credentials of the administrator. They are not stored.
func (t *Users[U]) Admin() remoting.Credentials { return t.admin }

// All returns the users. Their maps must not be changed.
func (t *Users[U]) All() tables.Configs[U] { return *t.users.Load() }

// Seal encrypts text with a key that is derived from the administrator's password, which all brokers share. So access
// to the replication port neither reveals passwords nor adds users.
func (t *Users[U]) Seal(text []byte) []byte { return t.aead.Seal(nil, nil, text, nil) }

// Unseal decrypts the result of Seal.
func (t *Users[U]) Unseal(sealed []byte) ([]byte, error) { return t.aead.Open(nil, nil, sealed, nil) }

// Reload is acl.Table.Reload.
func (t *Users[U]) Reload() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	stored := new(tables.Configs[U])
	text, err := os.ReadFile(t.path)
	// A corrupt file counts as lost, so only the administrator is admitted until the log or another broker brings the
	// users. The store keeps a copy of it, and reports that.
	if errors.Is(err, fs.ErrNotExist) || layout.VerifyChecksum(t.path, text) != nil {
		t.saved = nil
		return nil
	} else if err == nil {
		err = textfile.DecodeJSON(text, stored)
	}
	if err != nil {
		return fmt.Errorf("load %s (correct it, or move it aside if another broker has the users): %w", t.path, err)
	}
	current := stored
	if old := t.users.Load(); old != t.saved && len(old.Stamps) > 0 {
		merged := *stored
		merged.Merge(*old)
		current = &merged
	}
	t.saved, t.lacksChecksum = stored, !layout.HasChecksum(text)
	t.users.Store(current)
	return nil
}

// Change is acl.Table.Change.
func (t *Users[U]) Change(name string, change func(*U) (*U, error)) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	next, err := t.Draft(name, change)
	if err != nil {
		return err
	}
	if err := t.write(encodeUsers(&next)); err != nil {
		return err
	}
	t.saved = &next
	t.users.Store(&next)
	return nil
}

// Draft returns the users as they are after a change.
func (t *Users[U]) Draft(name string, change func(*U) (*U, error)) (tables.Configs[U], error) {
	next := *t.users.Load()
	if name == t.admin.AccessKey {
		return next, fmt.Errorf("user %q is set at the start of the broker, and cannot be changed", name)
	}
	var u *U
	if old, ok := next.Table[name]; ok {
		old = t.rules.Clone(old)
		u = &old
	}
	u, err := change(u)
	if err == nil && u != nil {
		err = t.rules.Check(name, u)
	}
	if err != nil || len(name) > t.rules.MaxName { // no broker has a user with such a name to delete
		return next, err
	}
	next.Set(name, u)
	if size := len(encodeUsers(&next)); u != nil && size > maxUsersFile {
		return next, fmt.Errorf("the table of users would have %d bytes, the limit is %d", size, maxUsersFile)
	}
	return next, nil
}

// Edit replaces the users in memory if change returns true. change must replace the maps instead of changing them.
// Save writes the result.
func (t *Users[U]) Edit(change func(*tables.Configs[U]) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if next := *t.users.Load(); change(&next) {
		t.users.Store(&next)
	}
}

func encodeUsers[U any](u *tables.Configs[U]) []byte {
	text, _ := json.Marshal(u) // cannot fail
	return text
}

// Save is acl.Table.Save.
func (t *Users[U]) Save() (err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now := t.users.Load(); now != t.saved || t.lacksChecksum {
		if err = t.write(encodeUsers(now)); err == nil {
			t.saved, t.lacksChecksum = now, false
		}
	}
	return err
}

// write replaces the file. Unlike a [tables.File] it is private, and has no backup that could restore a revoked user.
func (t *Users[U]) write(text []byte) error {
	dir, temp := filepath.Dir(t.path), t.path+".tmp"
	err := fsutil.MkdirAll(dir, 0o750)
	if err == nil {
		err = fsutil.WriteFile(temp, layout.AddChecksum(text), 0o600)
	}
	if err == nil {
		err = fsutil.SyncEach([]string{temp})
	}
	if err == nil {
		err = os.Rename(temp, t.path)
	}
	if err == nil {
		err = errors.Join(fsutil.SyncDir(dir), fsutil.SyncDir(filepath.Dir(dir)))
	}
	if err != nil {
		return fmt.Errorf("save users: %w", err)
	}
	return nil
}
