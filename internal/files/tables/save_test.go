package tables

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"
)

// A file of a broker stays the same when it is read, written and read again.
func TestEncodeIsReadAgain(t *testing.T) {
	files, err := filepath.Glob("testdata/*/*.json")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, name := range files {
		again(t, name, LoadOffsets, (*Offsets).Encode)
		again(t, name, LoadTopics, (*Topics).Encode)
		again(t, name, LoadGroups, (*Groups).Encode)
		again(t, name, LoadDelayOffsets, (*DelayOffsets).Encode)
	}
}

func again[T any](t *testing.T, name string, load func(string) (*T, Origin, error), encode func(*T) []byte) {
	v, _, err := load(name)
	if err != nil {
		return // of another kind
	}
	path := filepath.Join(t.TempDir(), "file.json")
	if err := NewFile(path, Origin{}).Save(encode(v)); err != nil {
		t.Fatal(err)
	}
	back, _, err := load(path)
	if err != nil {
		t.Fatalf("%s: %v\n%s", name, err, encode(v))
	}
	if string(encode(back)) != string(encode(v)) || !reflect.DeepEqual(tableOf(back), tableOf(v)) {
		t.Errorf("%s: %v became %v", name, v, back)
	}
}

func tableOf(v any) any { return reflect.ValueOf(v).Elem().FieldByName("Table").Interface() }

// A save that is interrupted at any moment leaves the old text or the new one.
func TestSaveCutShort(t *testing.T) {
	text := func(n int64) []byte {
		return (&DelayOffsets{Table: map[int32]int64{1: n, 2: n * n * n * n}}).Encode()
	}
	dir := t.TempDir()
	path := filepath.Join(dir, "delayOffset.json")
	f := NewFile(path, Origin{})
	for n := int64(1); n <= 3; n++ { // the second is longer, the third has a backup of its kind
		if err := f.Save(text(n * 100)); err != nil {
			t.Fatal(err)
		}
	}
	if d, from, err := LoadDelayOffsets(path); err != nil || d.Table[1] != 300 || from.Path != path {
		t.Error(d, from, err)
	}
	if d, _, err := LoadDelayOffsets(path + backupSuffix); err != nil || d.Table[1] != 200 {
		t.Error("the backup:", d, err)
	}
	// A truncated temporary file has no effect.
	if err := os.WriteFile(path+".tmp", text(400)[:5], 0o644); err != nil {
		t.Fatal(err)
	}
	// A corrupt file does not replace a good backup.
	if err := os.WriteFile(path, text(300)[:9], 0o644); err != nil {
		t.Fatal(err)
	}
	d, from, err := LoadDelayOffsets(path)
	if err != nil || d.Table[1] != 200 || from.Why == nil {
		t.Fatal(d, from, err)
	}
	f = NewFile(path, from)
	if err := f.Save(text(500)); err != nil {
		t.Fatal(err)
	}
	if d, _, err := LoadDelayOffsets(path + backupSuffix); err != nil || d.Table[1] != 200 {
		t.Error("the backup is corrupt:", d, err)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if err := f.Save(text(600)); err != nil {
		t.Fatal(err)
	}
	if d, _, err := LoadDelayOffsets(path); err != nil || d.Table[1] != 600 {
		t.Error(d, err)
	}
	if names, _ := os.ReadDir(dir); len(names) != 2 {
		t.Error("files are left:", names)
	}
	if err := NewFile(filepath.Join(path, "in a file"), Origin{}).Save(nil); err == nil || errors.Is(err, os.ErrNotExist) {
		t.Error("saved below a file:", err)
	}
}
