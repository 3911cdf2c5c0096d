package protocol

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/journal"
)

func TestHeaderReportsItsFirstBadField(t *testing.T) {
	fields := remoting.Fields{{Name: "small", Value: "7"}, {Name: "large", Value: "4294967296"}, {Name: "empty"}}
	h := Header{Fields: fields}
	got := fmt.Sprint(h.Int32("small"), h.Int64("large"), h.OptionalInt("empty", -1), h.OptionalInt("absent", -2))
	if got != "7 4294967296 -1 -2" || h.OptionalString("absent") != "" || h.Err != nil {
		t.Fatalf("got %s, error %v", got, h.Err)
	}
	h.Int32("large")
	h.String("absent")
	want := Refuse(remoting.InvalidParameter, `field large is "4294967296", not an integer of 32 bits`)
	if h.Err != want {
		t.Errorf("error %v, want %v", h.Err, want)
	}
}

func TestBodiesAreLimited(t *testing.T) {
	for body, valid := range map[string]bool{
		"[" + strings.Repeat("1,", maxJSONElements) + "1]":   true,
		"[" + strings.Repeat("1,", maxJSONElements+1) + "1]": false,
		"[" + strings.Repeat(" ", maxJSON) + "]":             false,
		"[":                                                  false,
	} {
		if err := Unmarshal([]byte(body), new([]int)); (err == nil) != valid {
			t.Errorf("body of %d bytes: %v", len(body), err)
		}
	}
}

func TestAnswerGetsTheCodeOfAWrappedRefusal(t *testing.T) {
	for err, code := range map[error]int32{
		fmt.Errorf("send: %w", Refuse(remoting.SystemBusy, "full")): remoting.SystemBusy,
		errors.New("failed"): remoting.SystemError,
	} {
		answer := remoting.Command{Body: []byte("partial")}
		SetError(&answer, err)
		if answer.Code != code || answer.Remark != err.Error() || answer.Body != nil {
			t.Errorf("%v: %+v", err, answer)
		}
	}
}

func TestClientsCannotSetPropertiesOfBrokers(t *testing.T) {
	list := ParseProperties("a\x011\x02" + journal.PropSource + "\x015\x02CLUSTER\x01c\x02no value\x02a\x012")
	if len(list) != 2 || Property(list, "a") != "2" {
		t.Fatalf("parsed %v", list)
	}
	if changed := WithProperty(list, "a", "3"); fmt.Sprint(changed, list) != "[{a 3}] [{a 1} {a 2}]" {
		t.Errorf("the copy is %v, the original %v", changed, list)
	}
}

func TestNamesFollowTheRulesOfRocketMQ(t *testing.T) {
	longestGroup := strings.Repeat("g", 248)
	for name, valid := range map[string]bool{
		"aZ09_-%|":                 true,
		strings.Repeat("t", 127):   true,
		strings.Repeat("t", 128):   false,
		RetryPrefix + longestGroup: true,
		"":                         false,
		"a.b":                      false,
		"a@b":                      false,
		"é":                        false,
	} {
		if ValidTopic(name) != valid {
			t.Errorf("topic %q: valid is %t", name, !valid)
		}
	}
	if !ValidGroup(longestGroup) || ValidGroup(longestGroup+"g") {
		t.Error("the limit of a group's name does not match that of its retry topic")
	}
}
