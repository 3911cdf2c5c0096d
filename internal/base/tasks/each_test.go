package tasks

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestEachKeepsItsWidth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, seconds := time.Now(), make([]time.Duration, 7)
		err := Each(len(seconds), 3, func(i int) error {
			time.Sleep(time.Second)
			seconds[i] += time.Since(began) / time.Second
			return nil
		})
		if want := []time.Duration{1, 1, 1, 2, 2, 2, 3}; err != nil || !slices.Equal(seconds, want) {
			t.Errorf("the calls end in the seconds %d; error: %v", seconds, err)
		}
	})
}

func TestEachBeginsNoCallAfterAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, slow, quick := time.Now(), errors.New("slow"), errors.New("quick")
		err := Each(10, 2, func(i int) error {
			switch i {
			case 0:
				time.Sleep(time.Second)
				return slow
			case 1:
				return quick
			}
			t.Errorf("call %d has begun", i)
			return nil
		})
		if !errors.Is(err, quick) || time.Since(began) != time.Second {
			t.Errorf("the error is %v, after %v", err, time.Since(began))
		}
	})
}
