package layout

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/message"
)

// eachFlip calls try with a text in which one bit is flipped, for each bit.
func eachFlip(text []byte, try func(flipped []byte)) {
	for bit := range 8 * len(text) {
		flipped := bytes.Clone(text)
		flipped[bit/8] ^= 1 << (bit % 8)
		try(flipped)
	}
}

func TestChecksumCatchesEachFlippedBit(t *testing.T) {
	for _, object := range []string{`{}`, `{"maxMessages":900}`, "{\n\t\"retention\": {}\n}\n"} {
		text := AddChecksum([]byte(object))
		if err := VerifyChecksum("file", text); err != nil || !json.Valid(text) || !HasChecksum(text) {
			t.Fatalf("%s: %v", text, err)
		}
		eachFlip(text, func(flipped []byte) {
			err := VerifyChecksum("file", flipped)
			if !errors.Is(err, message.ErrCorrupt) || !strings.Contains(err.Error(), "remove its member") {
				t.Errorf("%q: %v", flipped, err)
			}
		})
	}
}

func TestFileWithoutACurrentChecksumIsNotCorrupt(t *testing.T) {
	text := string(AddChecksum([]byte(`{"dataVersion":{"counter":1,"stateVersion":0,"timestamp":1700000000000}}`)))
	member := text[1:checksumSize]
	edited := strings.Replace(strings.Replace(text, member+",", "", 1), `"counter":1`, `"counter":2`, 1)
	for name, text := range map[string]string{
		"the member is removed":    edited,
		"release 0.8 has moved it": strings.TrimSuffix(edited, "}") + "," + member + "}",
		"an editor has ended it":   text + "\r\n",
	} {
		if err := VerifyChecksum("file", []byte(text)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCorruptLineIsNotTakenForTorn(t *testing.T) {
	text := bytes.Repeat(append(AddChecksum([]byte(`{"to":{"counter":1}}`)), '\n'), 2)
	for size := range len(text) + 1 {
		if err := verifyLines("file", text[:size]); err != nil {
			t.Errorf("%q: %v", text[:size], err)
		}
	}
	eachFlip(text, func(flipped []byte) {
		if verifyLines("file", flipped) == nil {
			t.Errorf("%q is accepted", flipped)
		}
	})
}

func TestSealedFileWithAFlippedBitIsCorruptOrOfALaterVersion(t *testing.T) {
	file := Store(t.TempDir()).ReplicationFile(errSealed)
	writeText(t, file.Path, "")
	eachFlip(file.seal([]byte(`{"id":"a"}`), 1), func(flipped []byte) {
		writeText(t, file.Path, string(flipped))
		if err := verifySealed(file.Name)(file.Path, flipped); err == nil {
			t.Errorf("%q is accepted", flipped)
		}
	})
}

func writeText(t *testing.T, path, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func TestCorruptFilesAreSetAsideOnceAndUsersStay(t *testing.T) {
	s := Store(t.TempDir())
	intact := string(AddChecksum([]byte(`{"limit":900}`)))
	corrupt := strings.Replace(intact, `":900`, `":100`, 1)
	writeText(t, s.Topics(), corrupt)
	writeText(t, s.Users(), corrupt)
	writeText(t, s.Offsets(), intact)
	for range 2 {
		if err := SetCorruptFilesAside(s, slog.New(slog.DiscardHandler)); err != nil {
			t.Fatal(err)
		}
	}
	aside := FilesAside(s)
	differs := func(path string) bool {
		text, err := os.ReadFile(path)
		return err != nil || string(text) != corrupt
	}
	if len(aside) != 2 || slices.ContainsFunc(aside, differs) || !s.IsAside(s.Topics()) || s.IsAside(s.Offsets()) {
		t.Errorf("set aside are %q", aside)
	}
	if exists(s.Topics()) || differs(s.Users()) || !exists(s.Offsets()) {
		t.Error("only the file of the topics must be gone")
	}
}
