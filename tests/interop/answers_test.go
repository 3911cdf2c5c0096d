package interop

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// question is a request to both brokers.
type question struct {
	name   string
	code   int32
	fields []any // names and values in turn
	body   string
	by     string            // client; each has its own connection
	form   remoting.Encoding // form of the header; questions alternate between both
	oneWay bool
	faulty bool // invalid: RocketMQ fails with a NullPointerException, so any error code is accepted
	// until reports whether an answer is final. The question is repeated until both answers are. nil accepts the
	// first answer.
	until func(*remoting.Command) bool
}

// These methods refine a question and return it.
func (q *question) with(body string) *question                    { q.body = body; return q }
func (q *question) wrong() *question                              { q.faulty = true; return q }
func (q *question) from(client string) *question                  { q.by = client; return q }
func (q *question) when(f func(*remoting.Command) bool) *question { q.until = f; return q }

// isNotification stands for a notification that a client receives.
const isNotification = -1

// script is a sequence of questions.
type script []*question

func (s *script) ask(name string, code int32, fields ...any) *question {
	q := &question{name: name, code: code, fields: fields, form: remoting.Encoding(len(*s) % 2)}
	*s = append(*s, q)
	return q
}

// waitDispatched waits until all messages are dispatched to their queues.
func (s *script) waitDispatched() {
	s.ask("figures of the broker", remoting.GetBrokerRuntimeInfo).when(func(a *remoting.Command) bool {
		return strings.Contains(string(a.Body), `"dispatchBehindBytes":"0"`)
	})
}

// faulty adds a valid question, and variants with a missing field, with an empty text, and with an invalid
// number. Optional numbers are passed as text.
func (s *script) faulty(name string, code int32, fields ...any) {
	ask := func(why string, fields ...any) *question {
		q := s.ask(name+why, code, fields...).with("body")
		q.faulty = why != ""
		return q
	}
	ask("", fields...)
	for i := 0; i < len(fields); i += 2 {
		ask(fmt.Sprint(" without ", fields[i]), slices.Delete(slices.Clone(fields), i, i+2)...)
		text, is := fields[i+1].(string)
		if _, err := strconv.Atoi(text); err == nil {
			continue
		}
		if is {
			ask(fmt.Sprint(" where ", fields[i], " is empty"), change(fields, fields[i], "")...).form = remoting.JSON // binary headers cannot encode it
			continue
		}
		ask(fmt.Sprint(" where ", fields[i], " is x"), change(fields, fields[i], "x")...)
		ask(fmt.Sprint(" where ", fields[i], " is -1"), change(fields, fields[i], -1)...)
	}
}

// change returns fields with changed or additional values.
func change(fields []any, others ...any) []any {
	fields = slices.Clone(fields)
	for i := 0; i < len(others); i += 2 {
		at := 0
		for at < len(fields) && fields[at] != others[i] {
			at += 2
		}
		fields = append(fields[:at:at], append([]any{others[i], others[i+1]}, fields[min(at+2, len(fields)):]...)...)
	}
	return fields
}

// asked is a broker with a connection per client.
type asked struct {
	testing.TB
	at    string
	conns map[string]*remoting.Conn

	mu       sync.Mutex
	notified map[string]*remoting.Command // last notification by client; guarded by mu
}

func (b *asked) conn(client string) *remoting.Conn {
	if b.conns[client] == nil {
		c, err := remoting.Dial(b.Context(), b.at, remoting.Options{Handler: func(r *remoting.Request) {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.notified[client] = &remoting.Command{Code: r.Code, Fields: slices.Clone(r.Fields)}
		}})
		must(b, err)
		b.conns[client] = c
	}
	return b.conns[client]
}

func (b *asked) answer(q *question) (a *remoting.Command) {
	if q.code == isNotification {
		waitfor.True(b, q.name, func() bool {
			b.mu.Lock()
			defer b.mu.Unlock()
			a = b.notified[q.by]
			return a != nil
		})
		return a
	}
	fields := slices.Clone(q.fields)
	for i, v := range fields {
		if p, ok := v.(interface{ of(*asked) int64 }); ok {
			fields[i] = p.of(b)
		}
	}
	cmd := brokertest.Request(q.code, q.body, fields...)
	cmd.Encoding = q.form
	if q.oneWay {
		must(b, b.conn(q.by).SendOneWay(cmd))
		return &remoting.Command{}
	}
	waitfor.True(b, q.name, func() bool {
		ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
		defer cancel()
		var err error
		if a, err = b.conn(q.by).Call(ctx, cmd); err != nil {
			b.Fatalf("%s: %v", q.name, err)
		}
		return q.until == nil || q.until(a)
	})
	return a
}

func (b *asked) close() {
	for c := range maps.Values(b.conns) {
		c.Close()
	}
}

// This broker answers like a RocketMQ broker.
func TestAnswers(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	real := realBroker(t, named(t), t.TempDir(), "brokerId=0", "brokerRole=ASYNC_MASTER",
		"enablePropertyFilter=true",              // else it refuses SQL92
		"maxTransferCountOnMessageInMemory=1024", // else a pull has at most 32 messages
		"timerWheelEnable=true",                  // else it cannot delete topics
	)
	alike(t, real, open(t, named(t)).Address(), topicQuestions, sendQuestions, pullQuestions, offsetQuestions, clientQuestions, againQuestions, resetQuestions, figureQuestions, goneQuestions)
}

// alike sends the same requests to RocketMQ's server and to this one, and compares the answers.
func alike(t *testing.T, real, ours string, families ...func() script) {
	var both [2]*asked
	for i, at := range []string{real, ours} {
		both[i] = &asked{TB: t, at: at, conns: map[string]*remoting.Conn{}, notified: map[string]*remoting.Command{}}
		defer both[i].close()
	}
	for _, family := range families {
		for _, q := range family() {
			want, got := both[0].answer(q), both[1].answer(q)
			if q.faulty && want.Code != remoting.Success && got.Code != remoting.Success {
				continue
			}
			w, g := shown(want), shown(got)
			reason, same := why(q.name), slices.Equal(w, g)
			switch {
			case same && reason != "":
				t.Errorf("%s: the answers are equal, but expected to differ: %s", q.name, reason)
			case !same && reason == "":
				t.Errorf("%s:\n real %s (%s)\n ours %s (%s)", q.name, only(w, g), want.Remark, only(g, w), got.Remark)
			}
		}
	}
}

// only returns the lines that others does not contain.
func only(lines, others []string) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(lines), func(s string) bool { return slices.Contains(others, s) }), "\n      ")
}

// found reports a successful answer.
func found(a *remoting.Command) bool { return a.Code == remoting.Success }

func offsetIs(n int) func(*remoting.Command) bool {
	return func(a *remoting.Command) bool { return field(a, "offset") == fmt.Sprint(n) }
}
