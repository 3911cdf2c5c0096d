package workqueue_test

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule"
)

func bodies(t *testing.T, s *warmlog.Store, topic string) (all []string) {
	for v, err := range s.Messages(ctx, topic, 0, 0) {
		must(t, err)
		all = append(all, string(v.Body()))
	}
	return all
}

// A process schedules messages, forwards them when they arrive, and compacts its journal, until it is killed.
func TestKillsLoseAndRepeatNothing(t *testing.T) {
	t.Parallel()
	open := func(dir string, ahead time.Duration) (*schedule.Scheduler, *workqueue.Group) {
		s, err := schedule.Open(storetest.Create(t, dir, warmlog.Options{QueueFileSize: 200_000, Clock: func() time.Time { return time.Now().Add(ahead) }}), schedule.Options{})
		must(t, err)
		g, err := workqueue.Open(s.Store(), "g", workqueue.Options{Topics: []string{"jobs"}})
		must(t, err)
		return s, g
	}
	forward := func(g *workqueue.Group) bool {
		var b workqueue.Batch
		defer b.Release()
		must(t, g.Take(4, &b))
		for i, v := range b.Records() {
			must(t, g.Forward(ctx, b.Leases[i], &message.Message{Topic: "out", Body: v.Body()}))
		}
		return len(b.Leases) > 0
	}
	if dir := os.Getenv("GROUP_DIR"); dir != "" {
		s, g := open(dir, 0)
		for i := 0; ; i++ {
			body := fmt.Sprint("job ", os.Getenv("GROUP_ROUND"), " ", i)
			_, err := s.At(ctx, &message.Message{Topic: "jobs", Body: []byte(body)}, time.Now().Add(time.Duration(i%10/9)*time.Minute))
			must(t, err)
			fmt.Println(body)
			if forward(g); i%50 == 0 {
				_, err := s.Store().Retain(ctx)
				must(t, err)
			}
		}
	}
	dir, random := t.TempDir(), storetest.Chance(t)
	var accepted []string
	for round := range storetest.Rounds(8) {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env, child.Stderr = append(os.Environ(), "GROUP_DIR="+dir, fmt.Sprint("GROUP_ROUND=", round)), os.Stderr
		out, err := child.StdoutPipe()
		must(t, err)
		must(t, child.Start())
		for lines, left := bufio.NewScanner(out), random.IntN(400); lines.Scan(); left-- {
			if accepted = append(accepted, lines.Text()); !strings.HasPrefix(lines.Text(), "job ") {
				t.Error(lines.Text())
			} else if left == 0 {
				must(t, child.Process.Kill())
			}
		}
		_ = child.Wait() // reports the kill
	}
	s, g := open(dir, time.Hour)
	s.Wake()
	waitfor.Spin(t, "the last job", func() (string, bool) { return "more jobs arrive", !forward(g) })
	got := slices.Sorted(slices.Values(bodies(t, s.Store(), "out")))
	for _, body := range accepted {
		if _, found := slices.BinarySearch(got, body); !found {
			t.Error("lost:", body)
		}
	}
	if n := len(got) - len(slices.Compact(got)); n > 0 {
		t.Errorf("%d messages are repeated", n)
	}
}
