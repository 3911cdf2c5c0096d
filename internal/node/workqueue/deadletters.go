package workqueue

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// A dead letter is a copy of its message, because the original may be trimmed as soon as the group has passed it. For
// the same reason a retry is a copy of the letter. It goes to a retry topic, which only its group reads. The group
// completes the letter in the same write, so each is retried once, and the list has only the others.

// The properties of a dead letter. Source of the first one: MessageConst.
const (
	propOrigin   = "RETRY_TOPIC"
	propPlace    = "DEAD_LETTER_FROM" // "TOPIC"/QUEUE/OFFSET
	propAttempts = "DEAD_LETTER_ATTEMPTS"
	propError    = "DEAD_LETTER_ERROR"

	placeFormat = "%q/%d/%d"
	// MaxCause limits the error that a dead letter keeps, in bytes.
	MaxCause = 1 << 10
	// expiredCause is the error of a last attempt that has ended without a result.
	expiredCause = "the receipt has expired"
)

// retryTopic returns the topic in which the dead letters of a group and a topic are retried.
func retryTopic(group, topic string) string {
	const prefix = "%RETRY%"
	name := prefix + group + "+" + topic
	if len(name) > message.MaxTopic || strings.ContainsAny(group, "+/") {
		return prefix + strconv.FormatUint(xxhash.Sum64String(group+"\x00"+topic), 16)
	}
	return name
}

// deadLetter moves a message to the dead-letter topic. If no valid copy exists, for example because the message fills a
// segment, the dead letter has an empty body and the place of the message in the property DEAD_LETTER_OF.
func (g *Group) deadLetter(
	ctx context.Context, st *journal.State, q queue, v *message.View, offset int64, cause string,
) error {
	row, _ := st.Table(q.leases).Get(offset)
	origin, place := q.leases.Topic, fmt.Sprintf(placeFormat, q.leases.Topic, q.leases.QueueID, offset)
	if first := letterOf(v); origin == retryTopic(g.name, first.Topic) { // it has been a dead letter before
		origin, place = first.Topic, fmt.Sprintf(placeFormat, first.Topic, first.QueueID, first.Offset)
	}
	details := []message.Property{
		{Name: propPlace, Value: place}, {Name: propAttempts, Value: strconv.FormatInt(row.Value, 10)},
		{Name: propError, Value: asProperty(cause)},
	}
	m := journal.MessageOf(v, propOrigin, propPlace, propAttempts, propError)
	m.Topic, m.QueueID, m.ReconsumeTimes = g.o.DeadLetterTopic, 0, m.ReconsumeTimes+int32(row.Value)
	m.Properties = append(m.Properties, message.Property{Name: propOrigin, Value: origin})
	attempts := [][]message.Property{append(m.Properties, details...), m.Properties}
	for i := 0; i < len(attempts) && v.Check() == nil; i++ { // a copy would give corrupt bytes a valid checksum
		if m.Properties = attempts[i]; i == 0 && m.Validate(true) != nil { // the message matters more than the details
			continue
		}
		if err := st.Write(ctx, g.class, m, remove(q.leases, offset)); !errors.Is(err, warmlog.ErrInvalid) {
			return err
		}
	}
	notice := work.Notice(m.Topic, q.leases.Topic, q.leases.QueueID, offset)
	return st.Write(ctx, g.class, notice, remove(q.leases, offset))
}

// asProperty shortens a text, and replaces the bytes that a property cannot have.
func asProperty(text string) string {
	text = strings.ToValidUTF8(text[:min(len(text), MaxCause)], "?")
	return strings.NewReplacer("\x00", "?", "\x01", "?", "\x02", "?").Replace(text)
}

// DeadLetter is node.DeadLetter.
type DeadLetter struct {
	ID       int64  `json:"id"`
	Topic    string `json:"topic"`
	QueueID  int32  `json:"queueId"`
	Offset   int64  `json:"offset"`
	Attempts int    `json:"attempts"`
	Error    string `json:"error"`
}

// letterOf describes a dead letter by its properties. Those of release 0.7 name only the topic.
func letterOf(v *message.View) DeadLetter {
	l := DeadLetter{ID: v.QueueOffset(), Topic: string(v.Property(propOrigin)), Offset: -1}
	l.Attempts, l.Error = int(v.ReconsumeTimes()), string(v.Property(propError))
	if attempts, err := strconv.Atoi(string(v.Property(propAttempts))); err == nil {
		l.Attempts = attempts
	}
	for _, name := range [...]string{work.PropNotice, propPlace} {
		_, _ = fmt.Sscanf(string(v.Property(name)), placeFormat, &l.Topic, &l.QueueID, &l.Offset) // it may be missing
	}
	return l
}

// DeadLetters returns up to a number of the dead letters that were not retried, from an ID on.
func (g *Group) DeadLetters(ctx context.Context, from int64, limit int) (letters []DeadLetter, err error) {
	q, completed := g.queue(g.o.DeadLetterTopic, 0), map[int64]bool{}
	err = g.journal.Do(ctx, g.class, func(st *journal.State) error {
		low, _, err := g.bounds(ctx, st, q)
		cursor, _ := st.Table(q.cursor).First()
		from = max(from, low, cursor.Value)
		for row := range st.Table(q.completed).All() {
			completed[row.ID] = true
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	for v, err := range g.store.Messages(ctx, g.o.DeadLetterTopic, 0, from) {
		switch {
		case errors.Is(err, warmlog.ErrCorrupt), errors.Is(err, warmlog.ErrGone): // the next letters follow
		case errors.Is(err, warmlog.ErrUnknownQueue):
			return nil, nil
		case err != nil:
			return nil, err
		case !completed[v.QueueOffset()]:
			if letters = append(letters, letterOf(v)); len(letters) == limit {
				return letters, nil
			}
		}
	}
	return letters, nil
}

// Retry makes a dead letter due again, with all its attempts.
func (g *Group) Retry(ctx context.Context, call work.Call, id int64) error {
	refuse := func(why string) error {
		return fmt.Errorf("%w: the dead letter %d of the group %q %s", warmlog.ErrInvalid, id, g.name, why)
	}
	v, err := g.read(ctx, g.o.DeadLetterTopic, 0, max(id, 0))
	if err != nil {
		return err
	}
	if v == nil || id < 0 {
		return refuse("does not exist, or cannot be read")
	}
	letter := letterOf(v)
	if letter.Topic == "" || v.Property(work.PropNotice) != nil {
		return refuse("has no copy of its message, or does not name its topic")
	}
	m := journal.MessageOf(v, propAttempts, propError)
	m.Topic, m.QueueID = retryTopic(g.name, letter.Topic), letter.QueueID
	if err = g.forCall(call).Complete(ctx, g.o.DeadLetterTopic, 0, id, m); errors.Is(err, ErrStale) {
		return refuse("has been retried already")
	}
	return err
}
