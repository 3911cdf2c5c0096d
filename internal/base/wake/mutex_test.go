package wake_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
)

func TestHoldersOfAMutexSleepOneAfterTheOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu wake.Mutex
		var holders sync.WaitGroup
		began := time.Now()
		for range 5 {
			holders.Go(func() {
				mu.Lock()
				defer mu.Unlock()
				time.Sleep(time.Second)
			})
		}
		holders.Wait()
		if took := time.Since(began); took != 5*time.Second {
			t.Errorf("five sleeps of a second take %v", took)
		}
	})
}
