package health_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/testing/enginetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

var (
	errFirst  = errors.New("first")
	errSecond = errors.New("second")
)

func newMonitor(t *testing.T, failed func(error)) (*health.Monitor, *enginetest.Log) {
	log := enginetest.NewLog(t)
	m := health.New(health.Options{
		Paths: log.Paths, Log: log.Log, Clock: log.Clock, Logger: enginetest.Logger, Failed: failed,
	})
	m.Start(log.Appender)
	return m, log
}

func fixed(limits health.DiskLimits) func() health.DiskLimits {
	return func() health.DiskLimits { return limits }
}

func TestOnlyTheFirstFailureIsReported(t *testing.T) {
	type report func(*health.Monitor, error)
	dispatch, log := (*health.Monitor).Fail, (*health.Monitor).ReportFailure
	for name, order := range map[string][2]report{
		"dispatch, then the log": {dispatch, log},
		"the log, then dispatch": {log, dispatch},
		"dispatch twice":         {dispatch, dispatch},
	} {
		t.Run(name, func(t *testing.T) {
			var reported []error
			m, _ := newMonitor(t, func(err error) { reported = append(reported, err) })
			order[0](m, errFirst)
			order[1](m, errSecond)
			if len(reported) != 1 || !errors.Is(reported[0], errFirst) {
				t.Errorf("reported %v, want the first failure alone", reported)
			}
		})
	}
}

func TestConcurrentFailuresAreReportedOnce(t *testing.T) {
	const pairs = 8
	reported := make(chan error, 2*pairs)
	m, _ := newMonitor(t, func(err error) { reported <- err })
	var failing sync.WaitGroup
	for range pairs {
		failing.Go(func() { m.Fail(errFirst) })
		failing.Go(func() { m.ReportFailure(errSecond) })
	}
	waitfor.Return(t, "the reports", failing.Wait)
	if len(reported) != 1 {
		t.Errorf("%d reports, want 1", len(reported))
	}
}

func TestFailureOfDispatchRefusesAppends(t *testing.T) {
	m, _ := newMonitor(t, nil)
	m.Fail(errFirst)
	m.Fail(errSecond)
	if err := m.CheckWritable(); !errors.Is(err, commitlog.ErrFailed) || !errors.Is(err, errFirst) {
		t.Errorf("appends get %v, want ErrFailed with the first cause", err)
	}
	if all := m.Conditions(); len(all) != 1 || all[0].Name != health.DispatchFailed || !all[0].Refuses() {
		t.Errorf("conditions: %v", all)
	}
}

func TestFailureOfTheLogDoesNotStopDispatch(t *testing.T) {
	m, log := newMonitor(t, nil)
	failure := log.Appender.Truncate(t.Context(), 0, func() error { return errFirst })
	m.ReportFailure(failure)
	if err := m.CheckWritable(); !errors.Is(err, errFirst) {
		t.Errorf("appends get %v", err)
	}
	if err := m.DispatchFailure(); err != nil {
		t.Errorf("dispatch gets %v", err)
	}
	if all := m.Conditions(); len(all) != 1 || all[0].Name != health.AppendFailed {
		t.Errorf("conditions: %v", all)
	}
}

func TestConditionKeepsItsBeginningUntilItEnds(t *testing.T) {
	m, log := newMonitor(t, nil)
	began := log.Now
	m.Update(health.NoCheckpoint, "a", errFirst)
	log.Now = began.Add(time.Hour)
	m.Update(health.NoCheckpoint, "a", errSecond)
	m.Update(health.NoCheckpoint, "b", nil)
	want := health.Condition{Name: health.NoCheckpoint, Path: "a", Since: began, Err: errSecond}
	if all := m.Conditions(); len(all) != 1 || all[0] != want {
		t.Errorf("conditions: %v, want %v", all, want)
	}
	m.Update(health.NoCheckpoint, "a", nil)
	if all := m.Conditions(); len(all) != 0 {
		t.Errorf("conditions after the end: %v", all)
	}
}

func TestEffectOfEachKindOfCondition(t *testing.T) {
	for name, want := range map[health.Name]struct{ restricts, refuses bool }{
		health.DiskWarning:  {},
		health.DiskCleaning: {},
		health.KeptUnread:   {restricts: true},
		health.NoSpace:      {restricts: true},
		health.DiskFull:     {restricts: true, refuses: true},
	} {
		m, _ := newMonitor(t, nil)
		m.Update(name, "", errFirst)
		if (m.Restrictions() != nil) != want.restricts || (m.CheckWritable() != nil) != want.refuses {
			t.Errorf("%s: restrictions %v, appends %v, want %+v", name, m.Restrictions(), m.CheckWritable(), want)
		}
	}
}

func TestNoSpaceEndsWhenAsMuchFitsAgain(t *testing.T) {
	m, _ := newMonitor(t, nil)
	m.RecordAppend(100, commitlog.ErrNoSpace)
	m.RecordAppend(99, nil)
	if !m.LacksSpace() {
		t.Error("a smaller append has ended the condition")
	}
	m.RecordAppend(100, nil)
	if m.LacksSpace() || m.Restrictions() != nil {
		t.Errorf("after an append of the same size: %v", m.Restrictions())
	}
	m.RecordAppend(100, commitlog.ErrNoSpace)
	_, err := m.Measure(fixed(health.DiskLimits{}))
	if err != nil || m.LacksSpace() {
		t.Errorf("after a measurement: %v, %v", err, m.Restrictions())
	}
}

func TestDiskConditionsFollowTheLimits(t *testing.T) {
	m, _ := newMonitor(t, nil)
	ctx, cancel := context.WithCancel(t.Context())
	low := health.DiskLimits{WarnAbove: 1, DeleteAbove: 1, RefuseAbove: 1, Interval: time.Hour}
	waitfor.Return(t, "a report of excess", func() { m.MeasureLoop(ctx, fixed(low), cancel) })
	if err := m.CheckWritable(); !errors.Is(err, commitlog.ErrNoSpace) || len(m.Conditions()) != 3 {
		t.Errorf("above all limits: appends get %v, conditions: %v", err, m.Conditions())
	}
	excess, err := m.Measure(fixed(health.DiskLimits{}))
	if err != nil || excess != 0 || m.CheckWritable() != nil || len(m.Conditions()) != 0 {
		t.Errorf("without limits: excess %d, %v, conditions: %v", excess, err, m.Conditions())
	}
}
