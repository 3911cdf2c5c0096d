package health_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/health"
)

func TestLossesAddUpInOneCondition(t *testing.T) {
	m, _ := newMonitor(t, nil)
	m.ReportLoss(health.Loss{What: "timer", Offset: 77, Cause: errFirst})
	for range 100 {
		m.ReportLoss(health.Loss{What: "retry", Count: 2, Offset: -1, Cause: errSecond})
	}
	all := m.Conditions()
	if len(all) != 1 || all[0].Name != health.WorkLost || m.CheckWritable() != nil {
		t.Fatalf("conditions %v, appends: %v", all, m.CheckWritable())
	}
	err := m.Restrictions()
	for _, want := range []string{"201 in all", layout.FileName(0) + " at byte 77", "last retry: second"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q lacks %q", err, want)
		}
	}
	if !errors.Is(err, errFirst) || !errors.Is(err, errSecond) || len(err.Error()) > 500 {
		t.Errorf("want the first loss and the last alone: %v", err)
	}
}
