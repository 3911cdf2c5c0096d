package metrics

import (
	"fmt"
	"io"
	"net/http"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/fault"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication"
)

// replicationRefusal returns why replication lets a master accept no messages, or an empty string.
func (c *collector) replicationRefusal() string {
	if c.node != nil {
		if st := c.node.Status(); st.Role == "master" && !st.Accepts {
			return "replication: " + st.State
		}
		return ""
	}
	if err := parts.Of(c.store).ReplicasRefusal(); err != nil {
		return "replication: " + err.Error()
	}
	return ""
}

// faults returns the lasting faults of the group.
func (c *collector) faults() []replication.Fault {
	switch {
	case c.view != nil && c.view.Broker != nil:
		return c.view.Broker.Faults()
	case c.node != nil:
		return c.node.Status().Faults
	}
	return nil
}

// isUnhealthy reports whether a fault restricts this node. An absent slave does not, and may have been removed.
// Single copies are what the options allow.
func isUnhealthy(f replication.Fault) bool {
	return f.Name != fault.SlaveAbsent.Name && f.Name != fault.SingleCopy.Name
}

// problems returns a line for each restriction or warning, and reports whether one of them refuses appends.
func (c *collector) problems(conditions []warmlog.Condition) (lines []string, refuses bool) {
	if refusal := c.replicationRefusal(); refusal != "" {
		lines, refuses = append(lines, refusal), true
	}
	for _, f := range c.faults() {
		lines = append(lines, f.String())
	}
	lines = append(lines, c.replicaProblems()...)
	for _, one := range conditions {
		lines = append(lines, fmt.Sprintf("%s: %v", one.Name, one.Err))
		refuses = refuses || one.Refuses
	}
	isMaster := c.store.Role() == getmessage.Master
	return lines, refuses || isMaster && parts.Of(c.store).Health.Refusal() != nil
}

func (h *handler) serveHealth(w http.ResponseWriter, _ *http.Request) {
	if h.refuseClosed(w) {
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8") // the reasons can have names of other nodes
	w.Header().Set("X-Content-Type-Options", "nosniff")
	lines, refuses := h.problems(h.store.Stats().Conditions)
	text := "ok\n"
	if refuses {
		w.WriteHeader(http.StatusServiceUnavailable)
		text = "appends are refused\n"
	}
	for _, line := range lines {
		text += line + "\n"
	}
	_, _ = io.WriteString(w, text) // fails if the client has left
}
