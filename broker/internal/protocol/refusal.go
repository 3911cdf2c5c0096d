package protocol

import (
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/broker/internal/quota"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/broker/advice"
)

// Refusal is an error with the code and the remark of its answer.
type Refusal struct {
	Code   int32
	Remark string
}

func (r Refusal) Error() string { return r.Remark }

// Refuse returns a Refusal with a formatted remark.
func Refuse(code int32, format string, args ...any) error {
	return Refusal{code, fmt.Sprintf(format, args...)}
}

// SetError turns an answer into an error, unless err is nil. An error that wraps no Refusal is a system error,
// except that of a limit: clients retry after "system busy".
func SetError(answer *remoting.Command, err error) {
	if err == nil {
		return
	}
	answer.Code = remoting.SystemError
	answer.Remark = advice.ForBroker(err.Error())
	answer.Body = nil
	var refusal Refusal
	if errors.As(err, &refusal) {
		answer.Code = refusal.Code
	} else if errors.Is(err, quota.ErrLimit) {
		answer.Code = remoting.SystemBusy
	}
}

// Incomplete begins the remark of a successful answer that lacks a part.
const Incomplete = "incomplete: "

// MarkIncomplete notes in the remark of a successful answer why it lacks a part. RocketMQ's answers have no field for
// that. The first reason stays.
func MarkIncomplete(answer *remoting.Command, format string, args ...any) {
	if answer.Remark == "" {
		answer.Remark = Incomplete + fmt.Sprintf(format, args...)
	}
}
