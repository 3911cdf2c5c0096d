package compat

import (
	"testing"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func TestJSONOutputOfClusterIsKept(t *testing.T) {
	t.Parallel()
	lease := "etcd://" + etcdtest.Start(t).Address
	serve(t, "--lease", lease, "--broker-id", "1", "--init")
	storetest.Await(t, "the first leader", func() bool {
		return start(t, nil, "cluster", "--lease", lease).exitCode() != 1
	})
	o := newOutputs(t)
	o.run(stdout, 0, "cluster", "--lease", lease)
	guard(t, "cluster.txt", o.facts.String(), compareFacts)
}
