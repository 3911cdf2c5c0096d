package textfile_test

import (
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/base/textfile"
)

func TestTextLosesItsMark(t *testing.T) {
	for data, want := range map[string]string{
		"": "", "\xff": "\xff", "a\xe9\r\n": "a\xe9\r\n", "\ufeffa\xe9": "a\xe9", "\ufeff": "",
		"\xff\xfea\x00\xe9\x00": "aé", "\xfe\xff\x00a\x00\xe9": "aé", "\xff\xfe": "",
	} {
		if got, err := textfile.Decode([]byte(data)); err != nil || string(got) != want {
			t.Errorf("%q: got %q, %v; want %q", data, got, err, want)
		}
	}
}

func TestHalfACharacterOfUTF16IsRefused(t *testing.T) {
	for _, data := range []string{"\xff\xfea", "\xff\xfea\x00\n", "\xfe\xff\x00a\x00"} {
		if got, err := textfile.Decode([]byte(data)); err == nil || !strings.Contains(err.Error(), "UTF-16") {
			t.Errorf("%q: got %q, %v", data, got, err)
		}
	}
}
