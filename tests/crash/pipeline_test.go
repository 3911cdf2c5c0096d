package crash_test

import (
	"slices"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// faultKind names the faults of a run.
type faultKind string

const (
	byKills           faultKind = "kills"
	byFlushedCuts     faultKind = "power cuts, flushed"
	byWrittenCuts     faultKind = "power cuts, written"
	byFailOvers       faultKind = "fail-overs, acks 1"
	byForcedFailOvers faultKind = "forced ones, acks 0"
	byRestores        faultKind = "backups beside the run"
)

var pipelineFaultKinds = map[faultKind]func(*pipelineRun){
	byKills:           withKills,
	byFlushedCuts:     withPowerCuts(warmlog.Flushed),
	byWrittenCuts:     withPowerCuts(warmlog.Written),
	byFailOvers:       withFailOvers(1),
	byForcedFailOvers: withFailOvers(0),
	byRestores:        withRestores,
}

func checkPipeline(t *testing.T, work pipelineWork, faults func(*pipelineRun)) {
	long.Slow(t)
	for range storetest.Rounds(long.Rounds(t, 1)) {
		r := startPipeline(t, work, faults)
		must(t, r.repeat(4))
		r.master.Kill()
		if r.slave != nil {
			r.slave.Kill()
		}
	}
}

// checkPipelineWithEachFault leaves the faults that are not among the usual ones to ./check --strict.
func checkPipelineWithEachFault(t *testing.T, work pipelineWork, usual ...faultKind) {
	for kind, faults := range pipelineFaultKinds {
		t.Run(string(kind), func(t *testing.T) {
			if !slices.Contains(usual, kind) {
				long.Strict(t)
			}
			t.Parallel()
			checkPipeline(t, work, faults)
		})
	}
}

// Twins of one group call Put with Commit, with and without results and Last. Some stall until a later term.
func TestTwinsStoreResultsOnce(t *testing.T) {
	t.Parallel()
	checkPipelineWithEachFault(t, pipelineWork{}, byKills, byWrittenCuts, byFailOvers)
}

// Each node runs Consume with Results. No loop may find a gap, because only consumed inputs are removed.
func TestConsumeStoresResultsOnce(t *testing.T) {
	t.Parallel()
	type row struct {
		work  pipelineWork
		usual faultKind
	}
	storetest.Each(t, map[string]row{
		"plain":          {pipelineWork{loop: loopPlan{Results: true}}, byForcedFailOvers},
		"durable, trims": {pipelineWork{loop: loopPlan{Results: true, Durable: true, Trim: true}}, byWrittenCuts},
		"retention":      {pipelineWork{loop: loopPlan{Results: true}, maxBytes: 64 << 10}, byRestores},
	}, func(t *testing.T, r row) { checkPipelineWithEachFault(t, r.work, r.usual) })
}

func TestOutageBeyondTheDeduplicationWindowRepeatsNoResult(t *testing.T) {
	t.Parallel()
	checkPipeline(t, pipelineWork{loop: loopPlan{Results: true, UniqueKeys: true}}, withOutages)
}

// A fault that can lose flushed messages may repeat more. No fault skips an input.
func TestDurableRepeatsAtMostOneBatch(t *testing.T) {
	t.Parallel()
	checkPipelineWithEachFault(t, pipelineWork{loop: loopPlan{Durable: true}}, byKills, byFlushedCuts)
}

// The trims race with the commits. A loop that finds its group below a trim ends its process, which fails the test.
func TestDurableFindsNoGapBehindTrims(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]func(*pipelineRun){
		"power cuts": withPowerCuts(warmlog.Written), "forced fail-overs": withFailOvers(0), "backups": withRestores,
	}, func(t *testing.T, faults func(*pipelineRun)) {
		checkPipeline(t, pipelineWork{loop: loopPlan{Durable: true, Trim: true}}, faults)
	})
}

func TestPipelineChecksFindPlantedFaults(t *testing.T) {
	t.Parallel()
	long.Slow(t)
	for planted, faults := range map[plantedFault]func(*pipelineRun){
		resultsFirst: withKills, commitFirst: withKills, withoutLast: withRestores,
	} {
		t.Run(string(planted), func(t *testing.T) {
			t.Parallel()
			violation := startPipeline(t, pipelineWork{planted: planted}, faults).repeat(1)
			if t.Log(violation); violation == nil {
				t.Error("the checks have found nothing")
			}
		})
	}
}
