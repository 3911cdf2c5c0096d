package sql92

import (
	"fmt"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/allocs"
	"github.com/warmlog/warmlog/message"
)

var order = message.Properties(strings.NewReplacer("=", "\x01", " ", "\x02").Replace(
	"TAGS=paid n=1 n=42 price=1.50000000000000000000000000000000000 big=99999999999999999999 name=O'Neil gift=True"))

var conditions = map[string]bool{
	"TAGS in ('sent', 'paid') and n between 10 and 99": true,
	"name = 'O''Neil' /* comment */ AND gift = TRUE":   true,
	"name STARTSWITH 'O' AND name NOT CONTAINS 'x'":    true,
	"price > 1.0 AND price < n AND n > -1":             true,
	"missing IS NULL AND n IS NOT NULL":                true,
	"missing = 1 OR n = 42":                            true,
	"NOT (missing = 1 AND n = 0)":                      true,
	"NOT (missing = 1 OR n = 0)":                       false,
	"missing NOT IN ('a')":                             false,
	"missing <> 1":                                     false,
	"price > 1 OR TRUE":                                false,
	"name > 1.0":                                       false,
	"big > 3000000000":                                 false,
}

func TestMatchesWithoutAllocation(t *testing.T) {
	for condition, want := range conditions {
		f, err := Parse(condition)
		if err != nil {
			t.Fatal(condition, err)
		}
		if n := allocs.PerCall(t, func() { f.Match(order) }).Objects; n > 0 || f.Match(order) != want {
			t.Errorf("%s: %v with %v allocations", condition, f.Match(order), n)
		}
	}
}

func TestErrorsNameOffsetAndCause(t *testing.T) {
	many := "a"
	for i := range maxNames {
		many += fmt.Sprint(" OR a", i)
	}
	for condition, want := range map[string]string{
		"":                         "offset 0: expected a property",
		"a != 1":                   "offset 2: invalid text",
		"a = 'open":                "offset 4: invalid text",
		"a IN (1)":                 "offset 6: expected a string",
		"b = 1 AND a LIKE 'x%'":    `offset 12: unknown operator "LIKE"`,
		strings.Repeat("(", 1<<20): "offset 256: more than 256 levels",
		many:                       "more than 128 different properties",
	} {
		if _, err := Parse(condition); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40s: %v, want %s", condition, err, want)
		}
	}
}

// FuzzCondition checks that no input panics or hangs.
func FuzzCondition(f *testing.F) {
	for condition := range conditions {
		f.Add(condition, []byte(order))
	}
	// The time is exponential if BETWEEN evaluates its operand twice.
	f.Add(strings.Repeat("-(", 100)+"n"+strings.Repeat(") BETWEEN 1 AND 2", 100), []byte(order))
	f.Fuzz(func(_ *testing.T, condition string, properties []byte) {
		if filter, err := Parse(condition); err == nil {
			filter.Match(properties)
		}
	})
}

func BenchmarkFilter(b *testing.B) {
	const condition = "TAGS IN ('sent', 'paid') AND n BETWEEN 10 AND 99"
	b.Run("parse", func(b *testing.B) {
		for b.Loop() {
			_, _ = Parse(condition)
		}
	})
	b.Run("match", func(b *testing.B) {
		f, _ := Parse(condition)
		for b.Loop() {
			f.Match(order)
		}
	})
}
