package interop

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
)

// A broker of RocketMQ would store the requests for a promotion and for the number of slaves as settings.
func TestToolChangesNoSettingOfRocketMQ(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	address := realBroker(t, named(t), t.TempDir())
	retry(t, address, brokertest.Request(remoting.GetBrokerRuntimeInfo, "")) // it throws until it has figures
	ask(t, address, remoting.UpdateAndCreateGroup, `{"groupName":"clerks"}`)
	do(t, address, brokertest.Commit("clerks", "TBW102", 0, 0))
	for line, want := range map[string]string{
		"promote --force": "use mqadmin", "in-sync 0": "use mqadmin",
		"lags --group clerks": "clerks  TBW102  1       0",
	} {
		words := append(strings.Fields(line), "--broker", address, "--timeout", "3m")
		if out, _ := exec.Command(toolPath(t), words...).CombinedOutput(); !strings.Contains(string(out), want) {
			t.Errorf("%s prints %s, want %s", line, out, want)
		}
	}
}
