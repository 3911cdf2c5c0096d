package broker_test

import (
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/internal/base/private"
	"github.com/warmlog/warmlog/internal/broker/config"
)

func TestSettingThatIsGivenWithItsDefaultDropsAChange(t *testing.T) {
	t.Parallel()
	o := broker.Options{Dir: t.TempDir()}
	b := begin(t, o)
	connect(t, b).configure("brokerPermission=4", "slaveReadEnable=false")
	must(t, b.Close())

	private.Of(&o).SetGiven(config.Given{"permission"})
	connect(t, open(t, o)).wantConfig("brokerPermission=6", "slaveReadEnable=false")
}
