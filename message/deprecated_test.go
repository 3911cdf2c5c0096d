package message_test

import (
	"errors"
	"fmt"
	"net/netip"
	"testing"

	"github.com/warmlog/warmlog/message"
)

func TestDeprecatedErrorsMatchTheirSuccessors(t *testing.T) {
	for _, cause := range []error{
		&message.DamageError{File: "log", Offset: 7, Err: message.ErrDamaged},
		&message.CorruptionError{File: "log", Offset: 7, Err: message.ErrBodyCRC},
	} {
		err := fmt.Errorf("read: %w", cause)
		var damage *message.DamageError
		var corruption *message.CorruptionError
		if !errors.As(err, &damage) || !errors.As(err, &corruption) || damage.Offset != 7 {
			t.Errorf("%v does not have both types", err)
		}
		if !errors.Is(err, message.ErrDamaged) || !errors.Is(err, message.ErrCorrupt) {
			t.Errorf("%v is not in both classes", err)
		}
	}
}

func TestDeprecatedConstantsHaveRocketMQsValues(t *testing.T) {
	host := netip.MustParseAddrPort("127.0.0.1:10911")
	m := &message.Message{Topic: "orders", BornHost: host}
	m.SysFlag = message.SysFlagMultiTags | message.SysFlagNeedUnwrap
	m.Properties = []message.Property{{Name: message.PropInnerNum, Value: "3"}}
	v := message.ViewOf(message.AppendRecord(nil, m, host, false))
	if v.SysFlag() != 0x42 || string(v.Property("INNER_NUM")) != "3" {
		t.Errorf("flags %#x, INNER_NUM %q", v.SysFlag(), v.Property("INNER_NUM"))
	}
}
