package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/internal/store/health"
)

// activity is a use of the bucket that can fail on its own.
type activity uint8

const (
	writing activity = iota
	reading
	tidying
	sweeping
	paging     // readers wait for a lost page
	activities // their number
)

// outageTime is how long the bucket must have failed before the condition begins. A shorter failure costs only time.
const outageTime = 10 * time.Second

func (a *Archiver) failureOf(act activity) archived.Trouble {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.faults[act]
}

// firstFailure returns the error of an activity or a request that has been failing for at least some time, or nil.
func (a *Archiver) firstFailure(least time.Duration) (err error) {
	for act := range activities {
		if t := a.failureOf(act); t.Duration() >= least || act == paging || a.client == nil {
			err = cmp.Or(err, t.Err)
		}
	}
	if a.client != nil {
		if t := a.client.Trouble(); t.Duration() >= least {
			err = cmp.Or(err, t.Err)
		}
	}
	return err
}

// note records the result of an activity, and updates the condition.
func (a *Archiver) note(act activity, err error) {
	a.mu.Lock()
	isChanged := err != nil || a.faults[act].Err != nil
	a.faults[act] = a.faults[act].After(err)
	a.mu.Unlock()
	if isChanged {
		a.alert()
		a.changed.Changed()
	}
}

// alert sets or clears the condition.
func (a *Archiver) alert() {
	for isOutdated := true; isOutdated; { // by a concurrent call
		cause := a.firstFailure(outageTime)
		a.options.Health.Update(health.ArchiveFailed, "", cause)
		isOutdated = (cause == nil) != (a.firstFailure(outageTime) == nil)
	}
}

var errNoBucket = errors.New("the log has an archive, but Options.Archive has no bucket, so segments stay and " +
	"readers of archived messages wait; set it, or end the archive with Options.Archive.Abandon at the master")

// checkBucket reports a log whose archive a writable store cannot reach.
func (a *Archiver) checkBucket() {
	switch {
	case a.client != nil || a.options.ReadOnly:
	case a.Head().Exists():
		a.note(reading, errNoBucket)
	default:
		a.note(reading, nil)
	}
}

// checkPages reports a lost page of the catalogue.
func (a *Archiver) checkPages(ctx context.Context) {
	var err error
	if r := a.loaded.Load(); r != nil {
		err = a.client.AwaitedPage(ctx, r, a.options.Log.Min())
	}
	if err != nil {
		// It is no corruption for the callers of the store, because no reader skips a message.
		err = fmt.Errorf("readers wait for a page of the catalogue: %s; put it back, "+
			"or give its messages up with offline.GiveUpPages", err.Error())
	}
	a.note(paging, err)
}
