package config

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warmlog/warmlog/internal/files/layout"
)

// A key that deletes messages can have two readings. Earlier releases have applied it as it is written, and RocketMQ
// bounds it or ignores it. A store may have been kept under either reading, so the one that keeps more applies.

// The keys of RocketMQ that decide when messages are deleted or refused.
const (
	ageKey         = "fileReservedTime"
	hourKey        = "deleteWhen"
	forciblyKey    = "cleanFileForciblyEnable"
	deleteAboveKey = "diskSpaceCleanForciblyRatio"
	refuseAboveKey = "diskSpaceWarningLevelRatio"
)

// KeepAdopted switches off the defaults that delete messages, if a store is adopted and no retention is given. Its
// operator may keep messages for longer than the default. KeepAdopted reports whether it has done so.
func (s *Settings) KeepAdopted(given Given) bool {
	if given.Has("retention") || !s.isAdopted() {
		return false
	}
	s.Retention.MaxAge = 0
	if !given.SetsDeletionLimit() {
		s.Retention.DeleteAbove = 0
	}
	return true
}

func (s *Settings) isAdopted() bool { return layout.IsAdopted(layout.Store(s.Dir)) }

// keepAsRocketMQ raises the limits of a file to those that RocketMQ reads in it.
func (s *Settings) keepAsRocketMQ(in source) error {
	r, hours := &s.Retention, deletionHoursOf(in.all)
	if in.decides("retention") && r.MaxAge > 0 {
		r.MaxAge = max(r.MaxAge, time.Duration(javaNumber(in.all, ageKey))*time.Hour)
		if hours != someHours {
			r.MaxAge = 0
		}
	}
	if !in.decides("disk-limits") {
		return nil
	}
	p, isNamed := in.all.find(forciblyKey)
	isOff := isNamed && !p.isHidden && !isTrueInJava(p)
	// In other stores, a typing error in deleteWhen must not fill the disk of a broker that has deleted so far.
	if isOff || hours == invalidHours && s.isAdopted() {
		r.DeleteAbove = 0
	}
	return s.boundDiskLimits(javaNumber(in.all, deleteAboveKey), javaNumber(in.all, refuseAboveKey))
}

// boundDiskLimits moves the limits towards those of RocketMQ, as far as that deletes no further message.
//
// RocketMQ deletes at the lower of its two limits, so it never refuses messages without deleting. If the limits are
// written in the other order, either that is lost or messages that an earlier release has kept. The operator decides.
func (s *Settings) boundDiskLimits(theirDelete, theirRefuse int) error {
	r := &s.Retention
	theirDelete = min(theirDelete, theirRefuse)
	if r.RefuseAbove > 0 && r.DeleteAbove > r.RefuseAbove {
		return fmt.Errorf("%s is %d and %s is %d: messages would be refused before any are deleted, "+
			"but RocketMQ deletes above %d %%; set %[1]s=%[5]d for that, or disk-limits=%[6]d,%[2]d,%[4]d to keep them",
			deleteAboveKey, r.DeleteAbove, refuseAboveKey, r.RefuseAbove, min(theirDelete, r.RefuseAbove), r.WarnAbove)
	}
	if r.DeleteAbove > 0 {
		r.DeleteAbove = max(r.DeleteAbove, theirDelete)
	}
	if r.RefuseAbove > 0 && theirRefuse >= r.DeleteAbove {
		r.RefuseAbove = theirRefuse
	}
	return nil
}

// boundChange is keepAsRocketMQ for a change at run time, which has been applied to s. A request can be repeated, so
// it is refused where RocketMQ would pass over a key that deletes messages.
func (s *Settings) boundChange(change Properties, earlier *Settings) error {
	for _, p := range change {
		if slices.Contains([]string{ageKey, forciblyKey, deleteAboveKey}, p.Key) && p.asInJava() != p.Value {
			return fmt.Errorf("%s is %.50q, which RocketMQ cannot parse: remove the white space", p.Key, p.asInJava())
		}
	}
	has := func(key string) bool { return change.index(key) >= 0 }
	if has("disk-limits") || !has(deleteAboveKey) && !has(refuseAboveKey) && !has(forciblyKey) {
		return nil
	}
	r := &s.Retention
	if earlier.Retention.DeleteAbove == 0 && r.DeleteAbove > 0 && !has(forciblyKey) {
		return fmt.Errorf("%s has no effect while %s is false: set that too, or disk-limits=%d,%d,%d",
			deleteAboveKey, forciblyKey, r.WarnAbove, r.DeleteAbove, r.RefuseAbove)
	}
	theirDelete, theirRefuse := r.DeleteAbove, cmp.Or(r.RefuseAbove, 100)
	if has(deleteAboveKey) {
		theirDelete = javaKeys[deleteAboveKey].bound(theirDelete)
	}
	if has(refuseAboveKey) {
		theirRefuse = javaKeys[refuseAboveKey].bound(theirRefuse)
	}
	return s.boundDiskLimits(theirDelete, theirRefuse)
}

// deletionHours says when RocketMQ deletes expired messages. Source: UtilAll.isItTimeToDo.
type deletionHours int

const (
	someHours    deletionHours = iota
	noHours                    // only while the disk is above diskMaxUsedSpaceRatio
	invalidHours               // never, not even on a full disk: each run ends with an exception
)

func deletionHoursOf(all Properties) deletionHours {
	p, isNamed := all.find(hourKey)
	if !isNamed || p.isHidden {
		return someHours
	}
	for item := range strings.SplitSeq(strings.TrimRight(trimAsJava(p.asInJava()), ";"), ";") {
		switch hour, err := strconv.ParseInt(item, 10, 32); {
		case err != nil:
			return invalidHours
		case hour >= 0 && hour < 24:
			return someHours
		}
	}
	return noHours
}
