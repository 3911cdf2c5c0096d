package purge

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// RequestCode is the code of the request to a broker. RocketMQ does not use it. The body of the request is a [Request]
// in JSON, and that of the answer a [Result].
const RequestCode = 22349

// Request selects messages. It has either Queue or AllQueues, and one of Below, Before and All. Nothing is selected by
// default, so a request that lacks a part is refused and never removes more than was meant.
type Request struct {
	Topic     string `json:"topic"`
	Queue     *int32 `json:"queue,omitempty"`
	AllQueues bool   `json:"allQueues,omitempty"`

	// Below is the offset of the first message to keep. A queue that ends earlier becomes empty, but the request is
	// refused if all selected queues do.
	Below *int64 `json:"below,omitempty"`
	// Before is a store time in ms since 1970. A queue keeps its first message of that time or later, and all that
	// follow it.
	Before *int64 `json:"before,omitempty"`
	All    bool   `json:"all,omitempty"`

	DryRun bool `json:"dryRun,omitempty"`
}

// maxRequest limits the body of a request, in bytes. A topic has at most 255.
const maxRequest = 4096

// ParseRequest decodes and checks the body of an untrusted client. It refuses an unknown member, with which a later
// release could narrow the selection.
func ParseRequest(body []byte) (r Request, err error) {
	if len(body) > maxRequest {
		return r, fmt.Errorf("the body has %d bytes, the limit is %d", len(body), maxRequest)
	}
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&r); err != nil {
		return r, fmt.Errorf("decoding the body: %w", err)
	}
	if len(bytes.TrimSpace(body[decoder.InputOffset():])) > 0 {
		return r, errors.New("the body continues after its object")
	}
	return r, r.check()
}

func (r *Request) check() error {
	switch {
	case r.Topic == "":
		return errors.New("the topic is missing")
	case !exactlyOne(r.Queue != nil, r.AllQueues):
		return errors.New("exactly one of queue and allQueues is required")
	case !exactlyOne(r.Below != nil, r.Before != nil, r.All):
		return errors.New("exactly one of below, before and all is required")
	case isNegative(r.Queue) || isNegative(r.Below) || isNegative(r.Before):
		return errors.New("queue, below and before must not be negative")
	}
	return nil
}

func exactlyOne(conditions ...bool) bool {
	n := 0
	for _, holds := range conditions {
		if holds {
			n++
		}
	}
	return n == 1
}

func isNegative[T int32 | int64](n *T) bool { return n != nil && *n < 0 }

// Selection describes the selected messages without their topic, as in "queue 3 below offset 5000".
func (r *Request) Selection() string {
	queues := "all queues"
	if r.Queue != nil {
		queues = fmt.Sprint("queue ", *r.Queue)
	}
	switch {
	case r.Below != nil:
		return fmt.Sprint(queues, " below offset ", *r.Below)
	case r.Before != nil:
		return queues + " before " + time.UnixMilli(*r.Before).UTC().Format(time.RFC3339Nano)
	}
	return "all messages of " + queues
}
