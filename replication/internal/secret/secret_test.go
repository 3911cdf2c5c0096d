package secret

import (
	"bytes"
	"slices"
	"testing"
)

func TestFormsBeginWithTheSecretAndOmitBlankOthers(t *testing.T) {
	blanks := []string{"", " \r\n", "\ufeff", "\ufeff\n", "\xff\xfe", "\x00\x00"}
	for _, c := range []struct {
		secret       string
		others, want []string
	}{
		{"", nil, []string{""}},
		{"a", nil, []string{"a", "\ufeffa"}},
		{"a", []string{"\ufeffb", "a", "b"}, []string{"a", "\ufeffa", "b", "\ufeffb"}},
		{"", []string{"b"}, []string{"", "b", "\ufeffb"}},
		{"a", blanks, []string{"a", "\ufeffa"}},
	} {
		got := Forms([]byte(c.secret), toBytes(c.others))
		if !slices.EqualFunc(got, toBytes(c.want), bytes.Equal) {
			t.Errorf("Forms(%q, %q) = %q, want %q", c.secret, c.others, got, c.want)
		}
	}
}

func toBytes(texts []string) (all [][]byte) {
	for _, text := range texts {
		all = append(all, []byte(text))
	}
	return all
}
