package interop

import (
	"context"
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"unicode/utf8"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/internal/broker/sql92"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

var sqlConditions = flag.Int("sql-conditions", 3000, "number of conditions that FuzzSQL92 generates as seeds")

// sqlGrammar has the alternatives of each symbol, separated by |. Some are invalid.
var sqlGrammar = map[string]string{
	"C": "P|P|P|P|C AND C|C or C|NOT ( C )|( C ) IS NULL",
	"P": "V O N|V O N|V O V|X O X|X = X|X <> X|V = S|X ! BETWEEN N AND X|V ! between N and N|V ! IN ( S , S )|X ! F S|X IS ! NULL|X|P J|J P|X J X",
	"X": "V|V|V|N|N|S|TRUE|false|NULL|- X|+ X|NOT X|( C )",
	"V": "a|b|c|$_1",
	"O": "<|<=|>|>=|=|<>",
	"!": "|NOT",
	"F": "CONTAINS|startswith|ENDSWITH",
	"N": "0|1|2|-1|1L|1.|.5|1.5|-1.5|1e0|2147483647|2147483648|-2147483648|9223372036854775807|9.223372036854775807E18",
	"S": "''|'1'|'x'|'xy'|'true'|'é'|'it''s'|'1.5'",
	"J": "(|)|,|'|'x''|--|--x\n|/**/|/*/|!=|.|01|0L|0.0|1e|1e999|9223372036854775808|NOT|IS|AND|LIKE|é|\f|O X",
}

var sqlValues = strings.Split("||||0|1|1|2|-1|+1|01|1.0|1.5|-1.5|.5|1.|-0.0| 1|1f|1D|1e0|1e|1_0|0x1p0|0x1|NaN|-NaN|-Infinity|inf|1e999|-|.|١|"+
	"2147483647|2147483648|-2147483648|9223372036854775807|9223372036854775808|-9223372036854775808|x|xy|yx|é|it's|true|TRUE|false", "|")

func expandSQL(r *rand.Rand, symbol string) string {
	rule, ok := sqlGrammar[symbol]
	if !ok {
		return symbol
	}
	alternatives := strings.Split(rule, "|")
	parts := strings.Split(alternatives[r.IntN(len(alternatives))], " ")
	for i := range parts {
		parts[i] = expandSQL(r, parts[i])
	}
	return strings.Join(parts, " ")
}

// FuzzSQL92 checks that package sql92 and rocketmq-filter accept the same conditions, and select the same messages.
func FuzzSQL92(f *testing.F) {
	consoleOf(f)
	r := rand.New(rand.NewPCG(1, 2))
	for i := range *sqlConditions {
		f.Add(expandSQL(r, "C"), sqlValues[i%len(sqlValues)], r.Uint64())
	}
	f.Add("NOT ((c > 1) ENDSWITH '')", "x", uint64(0))
	f.Fuzz(func(t *testing.T, condition, value string, seed uint64) {
		filter, err := sql92.Parse(condition)
		// Longer conditions may exceed the limits of the package.
		if errors.Is(err, sql92.ErrOperator) || len(condition) > 256 || !utf8.ValidString(condition) || !utf8.ValidString(value) {
			return
		}
		r := rand.New(rand.NewPCG(seed, 0))
		pick := func() string { return sqlValues[r.IntN(len(sqlValues))] }
		words, messages := []string{"judgeSql", base64.StdEncoding.EncodeToString([]byte(condition))}, make([]message.Properties, 16)
		for i := range messages {
			messages[i] = fmt.Appendf(nil, "a\x01%s\x02b\x01%s\x02c\x01%s\x02", pick(), pick(), value)
			words = append(words, base64.StdEncoding.EncodeToString(messages[i]))
		}
		want := java(t, words...)
		if (err != nil) != (want == "invalid") {
			t.Fatalf("%q: error %v, RocketMQ returns %s", condition, err, want)
		}
		for i, m := range messages {
			if err == nil && filter.Match(m) != (want[i] == '1') {
				t.Fatalf("%q with %q: RocketMQ returns %c", condition, m, want[i])
			}
		}
	})
}

func TestJavaConsumerFailsToStartWithRefusedSQL(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	for off, want := range map[bool]string{true: "does not support consumer to filter message by SQL92", false: "unknown operator"} {
		names := named(t)
		goSide{names, openWith(t, names, func(o *broker.Options) { o.NoSQLFilters = off }).Address()}.topic(t, "Selected", 1)
		if got := java(t, "sqlRefused", names, "a LIKE 'x'"); !strings.Contains(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestGoClientFiltersBySQL(t *testing.T) {
	t.Parallel()
	s := goSideOf(t)
	s.topic(t, "Numbers", 1)
	send := s.sender(t)
	for n := range 10 {
		m := primitive.NewMessage("Numbers", fmt.Append(nil, n))
		m.WithProperty("n", fmt.Sprint(n))
		send(m)
	}
	var got inbox
	waitfor.True(t, "a consumer", func() bool { // see goSide.consume
		c, err := rocketmq.NewPushConsumer(s.options("selectors", nil)...)
		must(t, err)
		must(t, c.Subscribe("Numbers", consumer.MessageSelector{Type: consumer.SQL92, Expression: "n > 7"},
			func(ctx context.Context, all ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
				return got.take(ctx, all[0]), nil
			}))
		t.Cleanup(func() { c.Shutdown() })
		return c.Start() == nil
	})
	waitfor.True(t, "the matching messages", func() bool { return got.has("8") && got.has("9") })
	if got.count() != 2 {
		t.Errorf("%d messages", got.count())
	}
}
