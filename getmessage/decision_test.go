package getmessage

import (
	"testing"
	"time"
)

func TestWhyNamesTheEvidence(t *testing.T) {
	for want, d := range map[string]Decision{
		"nothing was read": {},
		"the pull is 5 bytes behind the end of the log, within the threshold of 10":  {Reason: WithinThreshold, Diff: 5, Threshold: 10},
		"the pull is 11 bytes behind the end of the log, beyond the threshold of 10": {Reason: BeyondThreshold, Diff: 11, Threshold: 10},
		"no queue entry could be read":                                                         {Reason: NoEntryReached},
		"the next record, at 7, is in memory: it was written a moment ago":                     {Reason: NextInMemory, From: 7, Source: Written},
		"the next record, at 7, is in memory: the kernel reported that 200ms ago":              {Reason: NextInMemory, From: 7, Source: Remembered, Age: 200 * time.Millisecond},
		"the next record, at 7, is not in memory: the kernel reports 1 of 2 pages as resident": {Reason: NextOnDisk, From: 7, Source: Kernel, Pages: 2, Resident: 1},
		"the next record, at 7, is not in memory, but most of the log after it is": {
			Reason: MostlyInMemory, From: 7,
		},
		"there is no message for the next pull yet": {Reason: NothingNext},
	} {
		if got := d.Why(); got != want {
			t.Errorf("%v: %s, want %s", d.Reason, got, want)
		}
	}
}
