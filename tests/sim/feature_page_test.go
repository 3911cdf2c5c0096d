//go:build linux

package sim_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/metrics"
)

// watchesPage reports whether an operator has the status pages of a seed open. That takes no number of the plan, so the
// seed keeps its other features.
func watchesPage(seed uint64) bool {
	return seed%11 < 4 && aims[seed] == "" && !isOmitted("status-page")
}

// statusPage is the part of /status.json that the rules judge.
type statusPage struct {
	Problems []string
	Topics   struct{ Rows []topicRow }
	Jobs     struct{ Rows []jobRow }
}

type topicRow struct {
	Name            string
	Messages, Bytes int64
	IsEstimated     bool
}

type jobRow struct {
	Group                  string
	Waiting, Running, Dead int64
}

// pages has the handler of each process that was asked for its page.
type pages map[*process]http.Handler

// addStatusPage reads the pages of the nodes during all faults. After a round, their figures must be those of the logs.
func addStatusPage(r *run) {
	all := pages{}
	r.operation(5*time.Second, func() {
		_ = r.atAnyNode(func(ctx context.Context, p *process) error {
			page, err := all.read(ctx, p)
			if err == nil && page.hasNegativeFigure() {
				r.fail(violation{"status-page", "", fmt.Sprintf("%s shows %+v", p.name, page)})
			}
			return err
		})
	})
	r.rule(func() { r.await(r.running, goal{name: "status-page", check: all.agreesWithLog}) })
}

func (all pages) read(ctx context.Context, p *process) (page statusPage, err error) {
	if all[p] == nil {
		all[p] = metrics.Handler(p.Store(), p.Node)
	}
	answer := httptest.NewRecorder()
	all[p].ServeHTTP(answer, httptest.NewRequestWithContext(ctx, http.MethodGet, "/status.json?rows=200", nil))
	if answer.Code != http.StatusOK {
		return page, fmt.Errorf("status %d: %s", answer.Code, answer.Body)
	}
	return page, json.Unmarshal(answer.Body.Bytes(), &page)
}

func (page *statusPage) hasNegativeFigure() bool {
	return slices.ContainsFunc(page.Topics.Rows, func(t topicRow) bool { return min(t.Messages, t.Bytes) < 0 }) ||
		slices.ContainsFunc(page.Jobs.Rows, func(j jobRow) bool { return min(j.Waiting, j.Running, j.Dead) < 0 })
}

// agreesWithLog returns an error unless the page of a node at rest has all its figures, counts the records of each
// topic, and shows no unfinished job.
func (all pages) agreesWithLog(p *process) error {
	page, err := all.read(p.r.ctx, p)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(page.Problems, func(text string) bool { return strings.Contains(text, "are unknown") }) {
		return fmt.Errorf("the page has the problems %q", page.Problems)
	}
	if slices.ContainsFunc(page.Jobs.Rows, func(j jobRow) bool { return j.Waiting+j.Running > 0 }) {
		return fmt.Errorf("the page shows the jobs %+v", page.Jobs.Rows)
	}
	for _, t := range p.r.topics {
		shown := topicRow{Name: t.name}
		if i := slices.IndexFunc(page.Topics.Rows, func(row topicRow) bool { return row.Name == t.name }); i >= 0 {
			shown = page.Topics.Rows[i]
		}
		stored, err := t.countRecords(p)
		if err != nil {
			return err
		}
		if shown.Messages != stored.Messages || !shown.IsEstimated && shown.Bytes != stored.Bytes {
			return fmt.Errorf("the page shows %+v, and the log has %+v", shown, stored)
		}
	}
	return nil
}

// countRecords reads the records of a topic in the log of a node.
func (t *topic) countRecords(p *process) (row topicRow, _ error) {
	for queue := range t.queues {
		for record, err := range parts.Of(p.Store()).LocalMessages(t.r.ctx, t.name, queue, 0) {
			if errors.Is(err, warmlog.ErrUnknownQueue) {
				break
			}
			if err != nil {
				return row, err
			}
			row.Messages++
			row.Bytes += int64(record.Size())
		}
	}
	return row, nil
}
