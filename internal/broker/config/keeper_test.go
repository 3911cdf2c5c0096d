package config

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/replication"
)

func changed(s Settings, text string) (Settings, error) {
	p, err := Parse([]byte(text))
	if err != nil {
		return s, err
	}
	return s.With(p)
}

func TestChange(t *testing.T) {
	s := Defaults()
	s.Threshold, s.Retention.MaxAge = 1000, 90*time.Minute
	all := string(s.Properties().Encode())
	for text, want := range map[string]string{
		"slaveReadEnable=false\nretention-bytes=4g": "slave-read=false retention-bytes=4294967296 threshold=1000",
		"accessMessageInMemoryMaxRatio=0":           "memory-ratio=0 threshold=0",
		"inSyncReplicas=3":                          "in-sync=2",
		"brokerRole=SYNC_MASTER":                    "in-sync=1",
		all + "inSyncReplicas=2":                    "in-sync=1 retention=1h30m0s threshold=1000",
	} {
		next, err := changed(s, text)
		if err != nil {
			t.Errorf("%s: %v", text, err)
		}
		wantFlags(t, &next, want)
	}
	for text, isFixed := range map[string]bool{
		"brokerName=b": true, "brokerRole=SLAVE": true, "unknown=1": true, "slave-read=false\ndir=x": true,
		"brokerPermission=16": false, "brokerPermission=": false, "fileReservedTime=soon": false,
	} {
		if _, err := changed(s, text); err == nil || errors.Is(err, ErrFixed) != isFixed {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// start opens a keeper as a starting broker does.
func start(t *testing.T, s Settings, given ...string) *Keeper {
	t.Helper()
	k := NewKeeper(s, given)
	if err := k.Load(); err != nil {
		t.Fatal(err)
	}
	k.Open()
	if err := k.Save(); err != nil {
		t.Fatal(err)
	}
	return k
}

func change(k *Keeper, text string) error {
	return k.Change(func() (Settings, error) { return changed(*k.Now(), text) })
}

func TestChangeHoldsUntilItsSettingIsConfiguredDifferently(t *testing.T) {
	s := Defaults()
	s.Dir, s.InSync = t.TempDir(), 1
	const text = "inSyncReplicas=1\nslaveReadEnable=false\nfileReservedTime=1\ndisk-limits=1,2,3"
	if err := change(start(t, s, "in-sync"), text); err != nil {
		t.Fatal(err)
	}
	wantFlags(t, start(t, s, "in-sync").Now(), "in-sync=0 slave-read=false retention=1h0m0s disk-limits=[1,2,3]")

	other := s
	other.Retention.MaxAge = 5 * time.Hour
	wantFlags(t, start(t, other, "in-sync", "slaveReadEnable").Now(), "in-sync=0 slave-read=true retention=5h0m0s")
	wantFlags(t, start(t, s, "in-sync").Now(), "in-sync=0 slave-read=true retention=0s") // they do not return
}

func TestNoLimitDeletesAfterAFlippedBitInTheChanges(t *testing.T) {
	s := Defaults()
	s.Dir, s.Retention.MaxAge, s.Retention.DeleteAbove = t.TempDir(), time.Hour, 85
	k := start(t, s, "retention", "disk-limits")
	if err := change(k, "fileReservedTime=900"); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(k.path())
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(k.path(), []byte(strings.Replace(string(text), "900h", "100h", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the first start replaces the file
		if r := start(t, s, "retention", "disk-limits").Now().Retention; r.MaxAge != 0 || r.DeleteAbove != 0 {
			t.Errorf("the limits are %+v", r)
		}
	}
}

func TestChangeTurnsOnOnlyItsOwnLimit(t *testing.T) {
	s := Defaults()
	s.Dir = t.TempDir()
	text := string(s.Properties().Encode()) + "fileReservedTime=1\ndiskSpaceWarningLevelRatio=88"
	if err := change(start(t, s), text); err != nil {
		t.Fatal(err)
	}
	wantFlags(t, start(t, s).Now(), "retention=1h0m0s disk-limits=[75,0,88]")
}

// The files are those of a broker whose defaults were 72 hours and [75,85,90].
func TestSavedChangesOutlastTheDefaultsThatDeleted(t *testing.T) {
	for _, c := range []struct{ name, value, origin, given, want string }{
		{"retention", "168h0m0s", `"72h0m0s"`, "", "168h0m0s"},
		{"retention", "0s", `"72h0m0s"`, "", "0s"},
		{"retention", "1h0m0s", `"72h0m0s"`, "retention", "0s"},
		{"retention", "1h0m0s", `"72h0m0s", "given": true`, "", "0s"},
		{"retention", "1h0m0s", `"72h0m0s", "keepsByDefault": true`, "", "0s"},
		{"disk-limits", "[80,85,90]", `"[75,85,90]"`, "", "[80,0,90]"},
		{"disk-limits", "[85,85,85]", `"[75,85,90]", "given": true`, "diskMaxUsedSpaceRatio", "[85,0,85]"},
		{"disk-limits", "[75,70,90]", `"[75,85,90]"`, "", "[75,70,90]"},
		{"disk-limits", "[0,0,0]", `"[75,85,90]"`, "", "[0,0,0]"},
		{"disk-limits", "[75,70,90]", `"[75,85,90]", "given": true`, forciblyKey, "[75,0,90]"},
		{"disk-limits", "[75,85,90]", `"[75,0,90]"`, "", "[75,85,90]"}, // turned on in an adopted store
	} {
		s := Defaults()
		s.Dir = t.TempDir()
		path := NewKeeper(s, nil).path()
		text := fmt.Appendf(nil, `{%q: {"value": %q, "configured": %s}}`, c.name, c.value, c.origin)
		if err := errors.Join(os.Mkdir(filepath.Dir(path), 0o700), os.WriteFile(path, text, 0o600)); err != nil {
			t.Fatal(err)
		}
		for range 2 { // the first start saves the file again
			wantFlags(t, start(t, s, c.given).Now(), c.name+"="+c.want)
		}
	}
}

func TestStoredRefusalBeforeDeletionIsReported(t *testing.T) {
	s := likeRocketMQ()
	s.Dir = t.TempDir()
	k := start(t, s)
	if warnings := k.Warnings(); len(warnings) > 0 {
		t.Error(warnings)
	}
	if err := change(k, "diskSpaceCleanForciblyRatio=95"); err != nil {
		t.Fatal(err)
	}
	k = start(t, s)
	wantFlags(t, k.Now(), "disk-limits=[75,95,90]")
	if warnings := k.Warnings(); len(warnings) != 1 {
		t.Errorf("the warnings are %q", warnings)
	}
}

func TestUnsavedChangeIsInEffect(t *testing.T) {
	s := Defaults()
	s.Dir = t.TempDir()
	k, obstacle := start(t, s), filepath.Join(s.Dir, "config")
	if err := os.WriteFile(obstacle, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := change(k, "retention=1h"); err == nil || !strings.Contains(err.Error(), "in effect") {
		t.Errorf("the change without a directory: %v", err)
	}
	if err := errors.Join(os.Remove(obstacle), k.Save()); err != nil {
		t.Fatal(err)
	}
	k.Close()
	if err := change(k, "retention=2h"); err == nil {
		t.Error("a closed keeper accepts a change")
	}
	wantFlags(t, start(t, s).Now(), "retention=1h0m0s")
}

func TestCorruptChangesAreRefused(t *testing.T) {
	s := Defaults()
	s.Dir = t.TempDir()
	k := start(t, s)
	if err := errors.Join(change(k, "retention=1h"), os.Truncate(k.path(), 20)); err != nil {
		t.Fatal(err)
	}
	if err := NewKeeper(s, nil).Load(); err == nil || !strings.Contains(err.Error(), k.path()+": offset 20") {
		t.Error(err)
	}
}

// The settings may never change again, so a flipped bit in the file of an earlier release would go unnoticed for good.
func TestUnchangedSettingsGetAChecksum(t *testing.T) {
	s := Defaults()
	s.Dir = t.TempDir()
	k := start(t, s)
	err := change(k, "retention=9h")
	saved, _ := json.Marshal(k.saved)
	if err := errors.Join(err, os.WriteFile(k.path(), saved, 0o600)); err != nil {
		t.Fatal(err)
	}
	if start(t, s); layout.LacksChecksum(k.path()) {
		t.Error("the file has no checksum after a start")
	}
	wantFlags(t, start(t, s).Now(), "retention=9h0m0s")
}

func TestSavedNumberOfSlavesAndTheDefault(t *testing.T) {
	s := Defaults()
	s.Dir = t.TempDir()
	k := start(t, s)
	if err := change(k, "in-sync=auto"); err == nil {
		t.Error("the default was set at run time")
	}
	if err := change(k, "in-sync=0"); err != nil {
		t.Fatal(err)
	}
	wantFlags(t, start(t, s).Now(), "in-sync=0")

	if err := os.WriteFile(k.path(), []byte(`{"in-sync": {"value": "2", "configured": "0"}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	wantFlags(t, start(t, s).Now(), "in-sync=2")
	s.InSync = replication.NoAcks
	wantFlags(t, start(t, s).Now(), "in-sync=0")
}
