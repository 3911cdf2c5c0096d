package routing

import (
	"fmt"
	"strings"
	"testing"
)

const (
	ok    = Success
	none  = PullNotFound
	retry = PullRetryImmediately
	moved = PullOffsetMoved
	busy  = SystemBusy
)

// The expected codes are for pulls from offset 0 and from a later one.
func TestCode(t *testing.T) {
	for status, want := range map[Status][2]int32{
		Found:               {ok, ok},
		NoMatchedMessage:    {retry, retry},
		MessageWasRemoving:  {retry, retry},
		NoMatchedLogicQueue: {none, moved},
		NoMessageInQueue:    {none, moved},
		OffsetFoundNull:     {none, none},
		OffsetOverflowOne:   {none, none},
		OffsetOverflowBadly: {moved, moved},
		OffsetTooSmall:      {moved, moved},
		OffsetReset:         {moved, moved},
	} {
		if got := [2]int32{Code(Pull{Status: status}), Code(Pull{Status: status, Offset: 5})}; got != want {
			t.Errorf("%v: %v, not %v", status, got, want)
		}
	}
}

// Truth tables. Every combination of inputs matches exactly one row; - matches any value.
const (
	// Inputs: role, slaveReadEnable, inBrokerContainer, suggest, minBrokerIdInGroup, offsetCheckInSlave, Code of the
	// status. Outputs: code, id.
	rocketMQ5 = `
		master no  -   -   - -   -     code  0
		master yes yes -   - -   -     code  0
		master yes no  no  - -   -     code  own
		master yes no  yes - -   -     code  slow

		slave  no  -   -   - -   -     busy  none

		slave  yes yes yes - -   ok    code  0
		slave  yes yes yes - -   none  code  0
		slave  yes yes yes - -   retry code  0
		slave  yes yes yes - yes moved code  0
		slave  yes no  yes - -   ok    code  slow
		slave  yes no  yes - -   none  code  slow
		slave  yes no  yes - -   retry code  slow
		slave  yes no  yes - yes moved code  slow
		slave  yes -   yes - no  moved retry own

		slave  yes -   no  0 -   ok    ok    0
		slave  yes -   no  0 -   none  retry 0
		slave  yes -   no  0 -   retry retry 0
		slave  yes -   no  0 -   moved retry 0

		slave  yes yes no  1 -   ok    code  0
		slave  yes yes no  1 -   none  code  0
		slave  yes yes no  1 -   retry code  0
		slave  yes yes no  1 yes moved code  0
		slave  yes no  no  1 -   ok    code  own
		slave  yes no  no  1 -   none  code  own
		slave  yes no  no  1 -   retry code  own
		slave  yes no  no  1 yes moved code  own
		slave  yes -   no  1 no  moved retry own`
	rocketMQ4 = `
		master no  -   -   - -   -     code  0
		master yes -   no  - -   -     code  own
		master yes -   yes - -   -     code  slow

		slave  no  -   -   - -   ok    code  0
		slave  no  -   -   - -   none  code  0
		slave  no  -   -   - -   retry code  0
		slave  no  -   -   - yes moved code  0
		slave  yes -   no  - -   ok    code  own
		slave  yes -   no  - -   none  code  own
		slave  yes -   no  - -   retry code  own
		slave  yes -   no  - yes moved code  own
		slave  yes -   yes - -   ok    code  slow
		slave  yes -   yes - -   none  code  slow
		slave  yes -   yes - -   retry code  slow
		slave  yes -   yes - yes moved code  slow
		slave  -   -   -   - no  moved retry own`
)

var codes = map[string]int32{"ok": ok, "none": none, "retry": retry, "moved": moved, "busy": busy}

// Sources of the tables: PullMessageProcessor and DefaultPullMessageResultHandler of 5.3, PullMessageProcessor of
// 4.9.8.
func TestRocketMQTruthTables(t *testing.T) {
	for name, one := range map[string]struct {
		rules func(Broker, Group, Pull) Answer
		table string
	}{"5": {RocketMQ5, rocketMQ5}, "4": {RocketMQ4, rocketMQ4}, "5 as rules": {func(b Broker, g Group, p Pull) Answer { return RocketMQ.Answer(b, g, p, Reader{}, nil) }, rocketMQ5}} {
		rows := strings.Split(strings.TrimSpace(one.table), "\n")
		used := map[string]bool{}
		forAllInputs(func(b Broker, p Pull) {
			g := Group{BrokerID: 10, WhenSlow: 7}
			words := []string{"master", yes(b.SlaveRead), yes(b.InContainer), yes(p.Suggest), fmt.Sprint(b.MinID), yes(b.OffsetCheck), ""}
			if b.Slave {
				words[0] = "slave"
			}
			for word, code := range codes {
				if code == Code(p) {
					words[6] = word
				}
			}
			found := ""
			for _, row := range rows {
				if columns := strings.Fields(row); len(columns) == 9 && matches(columns, words) {
					if found != "" {
						t.Fatalf("%s: %v matches two rows:\n%s\n%s", name, words, found, row)
					}
					found = row
				}
			}
			if found == "" {
				t.Fatalf("%s: %v matches no row", name, words)
			}
			used[found] = true
			columns := strings.Fields(found)
			want := Answer{Code(p), map[string]int64{"0": 0, "own": g.BrokerID, "slow": g.WhenSlow, "none": NoBroker}[columns[8]]}
			if columns[7] != "code" {
				want.Code = codes[columns[7]]
			}
			if got := one.rules(b, g, p); got != want {
				t.Errorf("%s, %v, %v: %v, not %v:\n%s", name, words, p.Status, got, want, found)
			}
		})
		for _, row := range rows {
			if strings.TrimSpace(row) != "" && !used[row] {
				t.Errorf("%s: no input matches the row\n%s", name, row)
			}
		}
	}
}

func matches(columns, words []string) bool {
	for i, word := range words {
		if columns[i] != "-" && columns[i] != word {
			return false
		}
	}
	return true
}

func yes(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// forAllInputs calls f with each combination of brokers and pulls.
func forAllInputs(f func(Broker, Pull)) {
	for bits := range 1 << 6 {
		is := func(i int) bool { return bits>>i&1 == 1 }
		b := Broker{SlaveRead: is(0), InContainer: is(1), OffsetCheck: is(2)}
		if is(3) {
			b.ID, b.Slave = 2, true
		}
		if is(4) {
			b.MinID = 1
		}
		for status := Found; status <= OffsetReset; status++ {
			for _, offset := range []int64{0, 5} {
				f(b, Pull{Status: status, Offset: offset, Suggest: is(5)})
			}
		}
	}
}
