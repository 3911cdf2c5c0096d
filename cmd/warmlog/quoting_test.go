package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func TestNoCommandPrintsControlCharactersOfAName(t *testing.T) {
	t.Parallel()
	const topic, inJSON = "two\nlines\x1b[31m\u009b\u202e", `two\nlines\u001b[31m\u009b\u202e`
	dir, _ := appendToNew(t, `{"topic":"`+inJSON+`","keys":"k","body":"`+inJSON+`"}`, "--json")
	offsets := filepath.Join(dir, "config", "consumerOffset.json")
	storetest.Must(t, os.MkdirAll(filepath.Dir(offsets), 0o755))
	storetest.Must(t, os.WriteFile(offsets, []byte(`{"offsetTable":{"`+inJSON+`@`+inJSON+`":{0:1}}}`), 0o644))
	check := func(args ...string) {
		t.Helper()
		out, errOut, _ := tool(t, args...)
		all := out + errOut
		if strings.ContainsAny(all, "\x1b\u009b\u202e") || strings.Contains(all, "two\nlines") ||
			!strings.Contains(all, `two\nlines`) {
			t.Errorf("%s: %q", args[0], all)
		}
	}
	check("inspect", dir)
	check("inspect", dir, "--json")
	check("cat", dir)
	check("residency", dir, "--map")
	check("find", dir, "--topic", topic, "--queue", "1", "--time", "0")
	check("cat", filepath.Join(dir, topic))
	check("backup", dir, filepath.Join(t.TempDir(), topic))
	if got := lines[messageJSON](t, good(t, "cat", dir, "--text"))[0]; got.Topic != topic || *got.Body != topic {
		t.Errorf("%+v", got)
	}

	queue, err := os.OpenFile(filepath.Join(dir, "consumequeue", topic, "0", strings.Repeat("0", 20)), os.O_WRONLY, 0)
	storetest.Must(t, err)
	_, err = queue.WriteAt([]byte{1}, 19) // the tag code of the first entry
	storetest.Must(t, errors.Join(err, queue.Close()))
	check("verify", dir)
	check("repair", dir)
}

func TestOnlyUnusualNamesAreQuoted(t *testing.T) {
	for name, want := range map[string]string{"%RETRY%订单": "%RETRY%订单", "a b": "a b", "a ": `"a "`, "a\tb": `"a\tb"`} {
		if got := printable(name); got != want {
			t.Errorf("%q is printed as %s", name, got)
		}
	}
}

func TestJoinedErrorsKeepTheirLines(t *testing.T) {
	err := fmt.Errorf("a\nb: %w", errors.Join(errors.New("c\x1b\xff"), errors.New("d\ne")))
	if got, want := errorText(err), `a\nb: c\x1b\xff`+"\n"+`d\ne`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestInspectOfOneMessage(t *testing.T) {
	t.Parallel()
	dir, _ := appendToNew(t, "one\n", "--topic", "t")
	q := inspected(t, dir).Queues[0]
	if q.FirstTime == nil || q.LastTime == nil || *q.FirstTime != *q.LastTime {
		t.Errorf("%+v", q)
	}
	if text := good(t, "inspect", dir); strings.Contains(text, "bad-magic") {
		t.Error(text)
	}
}
