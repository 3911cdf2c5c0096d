//go:build linux

package sim_test

import (
	"strings"
	"time"
)

// These rules judge each request that changes the bucket.

// upload is what has happened to a key.
type upload struct {
	writer      *process // the first one that has tried to write it
	isConfirmed bool     // a writer has got the answer, so it has no reason to repeat the request
	deleter     *process // nil until it is deleted
	deleted     time.Time
}

func isHead(key string) bool { return strings.HasPrefix(key, "heads/") }

// beginUpload checks that a process may write a key. A bucket with a lock refuses to replace an object, so only a
// failed request may be repeated.
func (a *archiving) beginUpload(p *process, key string) *upload {
	if a.uploads[key] == nil {
		a.uploads[key] = &upload{writer: p}
	}
	a.checkAccess(p, "writes", key)
	u := a.uploads[key]
	if u.isConfirmed {
		a.r.abort("writes-once", "%s writes %s again", p.name, key)
	}
	return u
}

// noteDeletion checks that a process may delete a key.
func (a *archiving) noteDeletion(p *process, key string) {
	a.checkAccess(p, "deletes", key)
	if u := a.uploads[key]; u != nil && u.deleter == nil {
		u.deleter, u.deleted = p, time.Now()
	}
	a.noteWithdrawal(key)
}

// noteWithdrawal allows a master to publish a head again that is deleted.
func (a *archiving) noteWithdrawal(key string) {
	if u := a.uploads[key]; u != nil && isHead(key) {
		u.isConfirmed = false
	}
}

// checkAccess checks that a process does not change a foreign object.
func (a *archiving) checkAccess(p *process, verb, key string) {
	if _, isForeign := a.foreign[key]; isForeign {
		a.r.abort("spares-foreign", "%s %s %s", p.name, verb, key)
	}
}
