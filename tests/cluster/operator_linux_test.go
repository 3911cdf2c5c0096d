package cluster_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// run runs a program on the operator's host, and returns its standard output.
func (c *cluster) run(program string, args ...string) (out []byte, err error) {
	var diagnostics bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Stderr = &diagnostics
	err = c.operator.inside(func() (err error) {
		out, err = cmd.Output()
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("%s %v: %w: %s%s", program, args, err, out, &diagnostics)
	}
	return out, nil
}

// askLease runs a command of the tool for the lease of the cluster, and returns its lines of JSON, at least one.
func askLease[T any](c *cluster, command string) ([]T, error) {
	out, err := c.run(os.Getenv(envTool), command, "--json", "--lease", c.lease)
	if err != nil {
		return nil, err
	}
	var lines []T
	for values := json.NewDecoder(bytes.NewReader(out)); len(lines) == 0 || values.More(); {
		var line T
		if err := values.Decode(&line); err != nil {
			return nil, fmt.Errorf("%s prints %q: %w", command, out, err)
		}
		lines = append(lines, line)
	}
	return lines, nil
}

// repeat waits for the success of a call that starts the tool. Without pauses that would keep a processor busy.
func (c *cluster) repeat(what string, try func() error) {
	c.t.Helper()
	waitfor.Success(c.t, what, func() error {
		err := try()
		if err != nil {
			time.Sleep(watchInterval)
		}
		return err
	})
}

// awaitLease waits until the lease has a leader, and a state that suits.
func (c *cluster) awaitLease(what string, suits func(replication.Cluster) bool) (state replication.Cluster) {
	c.t.Helper()
	c.repeat(what, func() error {
		lines, err := askLease[replication.Cluster](c, "cluster")
		if err != nil {
			return err
		}
		state = lines[0]
		if state.Leader == nil || !suits(state) {
			return fmt.Errorf("the cluster is %+v with the leader %+v", state, state.Leader)
		}
		return nil
	})
	return state
}

// inSync waits until the lease has a leader and an in-sync set of a size. It returns the epoch.
func (c *cluster) inSync(size int) (epoch int64) {
	c.t.Helper()
	hasSize := func(state replication.Cluster) bool { return len(state.InSync) == size }
	return c.awaitLease(fmt.Sprintf("an in-sync set of %d", size), hasSize).Epoch
}

// force makes a node the leader, as mqadmin updateBrokerConfig -k brokerId -v 0,force does, once all nodes answer.
func (c *cluster) force(n *node) {
	c.t.Helper()
	k := c.operator.fork()
	defer k.close()
	k.limit = 20 * time.Second
	waitfor.Success(c.t, "a forced promotion", func() error {
		for _, other := range c.nodes {
			if _, err := k.state(other.address()); err != nil {
				return err
			}
		}
		c.history.fault("%s is promoted by force", n.name)
		return succeeds(k.call(n.address(), brokertest.Request(remoting.UpdateBrokerConfig, "brokerId=0,force\n")))
	})
}

// leaveBehind stops a node, and lets the others acknowledge messages without it.
func (c *cluster) leaveBehind(n *node) disruption {
	c.t.Helper()
	d := c.stopped(n.process)
	c.begin(d)
	c.inSync(2)
	c.accepts(100)
	return d
}
