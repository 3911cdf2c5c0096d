package broker_test

import (
	"testing"

	"github.com/warmlog/warmlog/broker"
)

func TestSettingThatIsGivenWithItsDefaultDropsAChange(t *testing.T) {
	t.Parallel()
	o := broker.Options{Dir: t.TempDir()}
	b := begin(t, o)
	connect(t, b).configure("brokerPermission=4", "slaveReadEnable=false")
	must(t, b.Close())

	o.Given = []string{"permission"}
	connect(t, open(t, o)).wantConfig("brokerPermission=6", "slaveReadEnable=false")
}
