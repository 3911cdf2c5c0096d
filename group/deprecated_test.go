package group_test

import (
	"errors"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/node/waitline"
	"github.com/warmlog/warmlog/internal/store/work"
)

func TestDeprecatedHandlesShareTheStateOfTheirGroup(t *testing.T) {
	t.Parallel()
	n := start(t, warmlog.Options{}, group.Options{})
	n.send(0, "a", "b")
	req := group.Request{Topic: "jobs"}
	must(t, n.As(work.Class{ReplicasOptional: true}).Seek(ctx, "jobs", 0, 1))

	var lines waitline.Lines[string]
	place := lines.Join("jobs")
	defer place.Leave()
	if ready, err := n.InLine(place).Ready(ctx, req); !ready || err != nil {
		t.Errorf("ready: %v, %v", ready, err)
	}

	var b group.Batch
	defer b.Release()
	refusal := errors.New("refused")
	is(t, n.Admitting(func(int, int64) error { return refusal }).TakeFrom(ctx, req, &b), refusal)
	n.expect(req, "b1")
}
