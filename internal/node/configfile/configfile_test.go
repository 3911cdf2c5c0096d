package configfile_test

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/configfile"
	"github.com/warmlog/warmlog/message"
)

const (
	backup = `{"offsetTable":{"T@g":{0:2}}}`
	edited = "{\r\n  \"offsetTable\": {\r\n    \"T@g\": {0: 1}\r\n  }\r\n}\r\n"
)

func utf16(text string) string {
	return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
}

// opened is the outcome of Open and a save.
type opened struct {
	path, log string
	offset    int64
	err       error
}

func open(t *testing.T, content string) opened {
	t.Helper()
	o := opened{path: filepath.Join(t.TempDir(), "consumerOffset.json")}
	err := errors.Join(os.WriteFile(o.path, []byte(content), 0o644), os.WriteFile(o.path+".bak", []byte(backup), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	table, file, err := configfile.Open(o.path, tables.LoadOffsets, slog.New(slog.NewTextHandler(&log, nil)))
	if o.log, o.err = log.String(), err; err == nil {
		o.offset = table.Table["T@g"][0]
		o.err = file.Save(table.Encode())
	}
	return o
}

func wantContent(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("%s has %q, %v; want %q", path, got, err, want)
	}
}

func TestFileWithAByteOrderMarkIsRead(t *testing.T) {
	for _, content := range []string{edited, "\ufeff" + edited, utf16(edited)} {
		if o := open(t, content); o.err != nil || o.offset != 1 || o.log != "" {
			t.Errorf("%q: %+v", content, o)
		}
	}
}

func TestMistakeInAnEditIsRefusedWithItsPosition(t *testing.T) {
	comma := strings.Replace(edited, "1}", "1,}", 1)
	for _, c := range []struct {
		content, position string
		at                int
	}{
		{comma, "line 3, column 18", 40},
		{"\ufeff" + comma, "line 3, column 18", 40},
		{utf16(comma), "line 3, column 18", 40},
		{strings.Replace(edited, "1}", `"1"}`, 1), "line 3, column 16", 38},
		{"// reset\n" + edited, "line 1, column 1", 0},
		{edited[1:], "line 2, column 16", 17},
	} {
		o := open(t, c.content)
		var corruption *message.CorruptionError
		if !errors.As(o.err, &corruption) || corruption.File != o.path || corruption.Offset != int64(c.at) ||
			!strings.Contains(o.err.Error(), c.position) {
			t.Errorf("%q: %v; want byte %d, %s", c.content, o.err, c.at, c.position)
		}
		wantContent(t, o.path, c.content)
		wantContent(t, o.path+".bak", backup)
	}
}

func TestTornFileIsKeptAndReplacedByItsBackup(t *testing.T) {
	for _, content := range []string{
		"", edited[:1], edited[:12], edited[:len(edited)-3], edited[:20] + "\x00\x00\x00" + edited[23:],
		`{"offsetTable":{}}` + edited[18:],
	} {
		o := open(t, content)
		kept, _ := filepath.Glob(o.path + ".torn-*")
		if o.err != nil || o.offset != 2 || len(kept) != 1 {
			t.Fatalf("%q: %+v, kept %q", content, o, kept)
		}
		if !strings.Contains(o.log, "level=WARN") || !strings.Contains(o.log, kept[0]) {
			t.Errorf("%q: the log has %q", content, o.log)
		}
		wantContent(t, kept[0], content)
		wantContent(t, o.path+".bak", backup)
	}
}

func TestIgnoredEntriesAreLogged(t *testing.T) {
	if o := open(t, `{"offsetTable":{"T@g":{0:1,1:-1}}}`); o.err != nil || !strings.Contains(o.log, "entries=1") {
		t.Errorf("%+v", o)
	}
}
