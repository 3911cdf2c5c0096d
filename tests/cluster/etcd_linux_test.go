package cluster_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"

	"github.com/warmlog/warmlog/internal/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// run runs a program on the operator's host, and returns its output.
func (c *cluster) run(program string, args ...string) (out []byte, err error) {
	err = c.operator.inside(func() (err error) {
		out, err = exec.Command(program, args...).CombinedOutput()
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("%s %v: %w: %s", program, args, err, out)
	}
	return out, nil
}

// inSync waits until etcd has a leader and an in-sync set of a size.
func (c *cluster) inSync(size int) {
	c.t.Helper()
	waitfor.Success(c.t, fmt.Sprintf("an in-sync set of %d", size), func() error {
		out, err := c.run(os.Getenv(envTool), "cluster", "--json", "--lease", "etcd://"+c.etcd.at(etcdPort))
		if err != nil {
			return err
		}
		var state replication.Cluster
		if err := json.Unmarshal(out, &state); err != nil {
			return err
		}
		if state.Leader == nil || len(state.InSync) != size {
			return fmt.Errorf("the cluster is %s", out)
		}
		return nil
	})
}
