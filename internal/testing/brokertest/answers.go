package brokertest

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// ReadFrame reads one command from a plain connection.
func ReadFrame(conn io.Reader) (*remoting.Command, error) {
	c, size := new(remoting.Command), uint32(0)
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return c, err
	}
	frame := make([]byte, size)
	if _, err := io.ReadFull(conn, frame); err != nil {
		return c, err
	}
	return c, remoting.Decode(frame, c)
}

// Err takes the results of a call. It returns an error if the call has failed, or if the code is not Success.
func Err(answer *remoting.Command, err error) error {
	if err == nil && answer.Code != remoting.Success {
		return fmt.Errorf("code %d: %s", answer.Code, answer.Remark)
	}
	return err
}

// Field returns a field of an answer, or "".
func Field(answer *remoting.Command, name string) string {
	text, _ := answer.Fields.Get(name)
	return text
}

// Number returns a field that must be a number.
func Number(t testing.TB, answer *remoting.Command, name string) int64 {
	t.Helper()
	n, err := strconv.ParseInt(Field(answer, name), 10, 64)
	if err != nil {
		t.Errorf("field %s of %+v: %v", name, answer, err)
	}
	return n
}

// OffsetOf returns the physical offset in the answer to a send.
func OffsetOf(t testing.TB, sent *remoting.Command) int64 {
	t.Helper()
	id := Field(sent, "msgId")
	n, err := strconv.ParseInt(id[len(id)-16:], 16, 64)
	storetest.Must(t, err)
	return n
}

// Records returns the messages in the body of an answer.
func Records(t testing.TB, body []byte) (all []message.View) {
	t.Helper()
	for len(body) > 0 {
		v, err := message.Decode(body)
		storetest.Must(t, err)
		all, body = append(all, v), body[v.Size():]
	}
	return all
}

// Figure returns a number from the answer to GetBrokerRuntimeInfo.
func Figure(answer *remoting.Command, name string) (int64, error) {
	var info struct{ Table map[string]string }
	if err := json.Unmarshal(answer.Body, &info); err != nil {
		return 0, err
	}
	n, err := strconv.ParseInt(info.Table[name], 10, 64)
	if err != nil {
		return 0, fmt.Errorf("runtime info has no number %s: %w", name, err)
	}
	return n, nil
}
