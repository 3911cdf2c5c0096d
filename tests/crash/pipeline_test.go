package crash_test

import (
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

var pipelineFaultKinds = map[string]func(*pipelineRun){
	"kills":                  withKills,
	"power cuts, flushed":    withPowerCuts(warmlog.Flushed),
	"power cuts, written":    withPowerCuts(warmlog.Written),
	"fail-overs, acks 1":     withFailOvers(1),
	"forced ones, acks 0":    withFailOvers(0),
	"backups beside the run": withRestores,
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

func checkPipelineWithEachFault(t *testing.T, work pipelineWork) {
	storetest.Each(t, pipelineFaultKinds, func(t *testing.T, faults func(*pipelineRun)) {
		checkPipeline(t, work, faults)
	})
}

// Twins of one group call Put with Commit, with and without results and Last. Some stall until a later term.
func TestTwinsStoreResultsOnce(t *testing.T) {
	t.Parallel()
	checkPipelineWithEachFault(t, pipelineWork{})
}

// Each node runs Consume with Results. No loop may find a gap, because only consumed inputs are removed.
func TestConsumeStoresResultsOnce(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]pipelineWork{
		"plain":          {loop: loopPlan{Results: true}},
		"durable, trims": {loop: loopPlan{Results: true, Durable: true, Trim: true}},
		"retention":      {loop: loopPlan{Results: true}, maxBytes: 64 << 10},
	}, checkPipelineWithEachFault)
}

func TestOutageBeyondTheDeduplicationWindowRepeatsNoResult(t *testing.T) {
	t.Parallel()
	checkPipeline(t, pipelineWork{loop: loopPlan{Results: true, UniqueKeys: true}}, withOutages)
}

// A fault that can lose flushed messages may repeat more. No fault skips an input.
func TestDurableRepeatsAtMostOneBatch(t *testing.T) {
	t.Parallel()
	checkPipelineWithEachFault(t, pipelineWork{loop: loopPlan{Durable: true}})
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
