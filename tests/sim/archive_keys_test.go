//go:build linux

package sim_test

import (
	"bytes"
	"slices"
	"strings"
)

// These rules judge each request that changes the bucket.

// upload is what has happened to a key.
type upload struct {
	writer      *process // the first one that has tried to write it
	isConfirmed bool     // a writer has got the answer, so it has no reason to repeat the request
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

// noteArrival notes an upload that takes effect.
func (a *archiving) noteArrival(p *process, key string, data []byte) {
	a.r.log("%s puts %s", p.name, key)
	if old, exists := a.objects[key]; exists && !bytes.Equal(old.data, data) {
		a.r.abort("immutable", "%s changes the bytes of %s", p.name, key)
	}
	if isHead(key) {
		a.publishedIn[p.machine] = p.state.Epoch
	} else if strings.HasPrefix(key, "catalog/roots/") {
		a.roots[key] = object{data: data}
	}
}

// noteWithdrawal allows a master to publish a head again that is deleted.
func (a *archiving) noteWithdrawal(key string) {
	if u := a.uploads[key]; u != nil && isHead(key) {
		u.isConfirmed = false
	}
}

// checkAccess checks that a process does not change a foreign object, and that a copy changes only its own ones.
func (a *archiving) checkAccess(p *process, verb, key string) {
	if _, isForeign := a.foreign[key]; isForeign {
		a.r.abort("spares-foreign", "%s %s %s", p.name, verb, key)
	}
	// A master also withdraws the head of its last term if it has not come to write that.
	isCopy := !slices.Contains(a.r.machines, p.machine)
	if u := a.uploads[key]; isCopy && u != nil && u.writer.machine != p.machine {
		a.r.abort("spares-original", "the copy %s %s", verb, key)
	}
}
