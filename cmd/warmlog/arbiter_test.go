package main

import (
	"context"
	"errors"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestArbiterLogsEachFaultOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		began := time.Now()
		var log strings.Builder
		logFaults(ctx, func() error {
			if since := time.Since(began); since > time.Minute && since < 2*time.Minute {
				return errors.New("a voter is silent")
			}
			return nil
		}, slog.New(slog.NewTextHandler(&log, nil)))
		if !regexp.MustCompile(`^.*WARN.*a voter is silent.*\n.*complete again.*\n$`).MatchString(log.String()) {
			t.Error(&log)
		}
	})
}
