package repo_test

import (
	"go/ast"
	"go/token"
	"os"
	"path"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/warmlog/warmlog/internal/broker/config"
)

// toolTerm matches RocketMQ's tool and file, a command of the tool warmlog, or a flag.
var toolTerm = regexp.MustCompile(`mqadmin|[uU]pdateBrokerConfig|broker\.conf|(?:^|[\s('"])--[a-z][a-z-]*|` +
	`\bwarmlog (?:append|archive|backup|cat|cluster|diff|inspect|master|nameservice|repair|replicate|serve|trim|` +
	`verify)\b`)

// brokerKey matches a key of broker.conf in a sentence. A key alone can be the name of a field in a file.
var brokerKey = func() *regexp.Regexp {
	var keys []string
	for _, row := range new(config.Settings).Table() {
		for _, key := range row.Keys {
			keys = append(keys, regexp.QuoteMeta(key.Name))
		}
	}
	names := strings.Join(keys, "|")
	return regexp.MustCompile(`\s(?:` + names + `)\b|\b(?:` + names + `)[\s=]`)
}()

// operatorTerms returns the terms in the strings of a source that only the operator of a broker or of the tool has.
// It returns none for a source from the floor of the broker up, or of a program.
func (s source) operatorTerms() (all []string) {
	if own, _ := floorOf(path.Dir(s.path)); own >= broker || s.Name.Name == "main" {
		return nil
	}
	for n := range ast.Preorder(s.File) {
		if literal, ok := n.(*ast.BasicLit); ok && literal.Kind == token.STRING {
			text, _ := strconv.Unquote(literal.Value) // the parser has checked it
			all = append(all, toolTerm.FindAllString(text, -1)...)
			all = append(all, brokerKey.FindAllString(text, -1)...)
		}
	}
	return all
}

func TestTextsBelowTheBrokerNameWhatAnEmbedderHas(t *testing.T) {
	for _, s := range readSources(t, os.DirFS(".")) {
		if terms := s.operatorTerms(); len(terms) > 0 {
			t.Errorf("%s has %q: name the option or method, and translate it in internal/broker/advice", s.path, terms)
		}
	}
}

func TestTermsOfOperatorsAreFound(t *testing.T) {
	for _, c := range []struct {
		file, text string
		want       int
	}{
		{"node/a.go", "run mqadmin updateBrokerConfig", 2},
		{"a.go", "see --max-message-size (Options.MaxBody)", 1},
		{"group/a.go", "set slaveReadEnable in broker.conf", 2},
		{"internal/base/fault/a.go", "restart 'warmlog serve'", 1},
		{"progress/a.go", "brokerId", 0},
		{"schedule/a.go", "raise Options.MaxWaiting", 0},
		{"broker/a.go", "raise --max-timers", 0},
	} {
		code := "package a; const _ = " + strconv.Quote(c.text)
		s := readSources(t, fstest.MapFS{c.file: {Data: []byte(code)}})[0]
		if got := s.operatorTerms(); len(got) != c.want {
			t.Errorf("%s with %q: found %q, want %d terms", c.file, c.text, got, c.want)
		}
	}
}
