package metrics_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/metrics"
	"github.com/warmlog/warmlog/progress"
)

func TestPageHidesEmptyRetryTopics(t *testing.T) {
	h := metrics.Handler(storetest.Create(t, t.TempDir(), warmlog.Options{}), lagging(
		progress.Lag{Group: "idle", Topic: "orders"},
		progress.Lag{Group: "unused", Topic: "%RETRY%unused"},
		progress.Lag{Group: "done", Topic: "%RETRY%done", Offset: 3, End: 3},
		progress.Lag{Group: "failing", Topic: "%RETRY%failing", Offset: 1, End: 3},
	))
	s := statusOf(t, h, "")
	if len(s.Consumers) != 2 || s.Consumers[0].Group != "failing" || s.Consumers[1].Group != "idle" ||
		s.Pairs != 2 || s.Selected != 2 {
		t.Errorf("%+v", s)
	}
	if _, text := get(h, "/metrics"); !strings.Contains(text, "%RETRY%unused") {
		t.Error("the metrics lack the empty retry topic")
	}
}

func TestPageExplainsNoColumnThatItLacks(t *testing.T) {
	_, page := get(metrics.Handler(storetest.Create(t, t.TempDir(), warmlog.Options{})), "/")
	text, _, _ := strings.Cut(page, "<script>")
	if word := regexp.MustCompile(`\b(diff|distance)\b`).FindString(text); word != "" {
		t.Errorf("the page explains %q, which its table does not have", word)
	}
}
