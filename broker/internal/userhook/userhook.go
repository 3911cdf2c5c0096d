// Package userhook gives the replication of settings access to parts of an acl.Table that it does not export. U is
// always acl.User, which this package cannot import.
package userhook

import (
	"crypto/cipher"

	"github.com/warmlog/warmlog/progress"
)

// Parts are parts of a table of users.
type Parts[U any] struct {
	// Cipher has the key that all brokers with the same administrator share.
	Cipher cipher.AEAD
	// Users returns the users. Their maps must not be changed.
	Users func() progress.Configs[U]
	// Edit calls edit with the lock held. edit must replace the maps instead of changing them, and reports whether it
	// has. The table's Save writes the result.
	Edit func(edit func(*progress.Configs[U]) bool)
	// Draft returns the users as they would be after the table's Change.
	Draft func(name string, change func(*U) (*U, error)) (progress.Configs[U], error)
}

// Access is embedded in the table. It adds no exported name to it.
type Access[U any] struct{ parts Parts[U] }

// NewAccess returns the access to parts.
func NewAccess[U any](p Parts[U]) *Access[U] { return &Access[U]{p} }

func (a *Access[U]) userParts() *Parts[U] { return &a.parts }

// Of returns the parts of a table.
func Of[U any](table interface{ userParts() *Parts[U] }) *Parts[U] { return table.userParts() }
