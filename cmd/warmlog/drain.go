package main

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/internal/broker/typed"
)

// drainFlag is the time for which a former master forwards sends before it stops; 0: it stops at once.
type drainFlag struct{ period time.Duration }

func (f *drainFlag) register(cmd *cobra.Command) {
	cmd.Flags().Var(typed.Duration(&f.period, 0), "drain",
		"after a signal, hand over and forward sends until this broker has not been the master for so long")
	cmd.Flags().Lookup("drain").NoOptDefVal = broker.DefaultDrain.String()
}

// joinDrain turns "--drain 10s" in a command line into "--drain=10s". The value of the flag is optional, so pflag takes
// it only after an equals sign.
func joinDrain(args []string) []string {
	if i := slices.Index(args, "--drain"); i >= 0 && i+1 < len(args) {
		if _, err := typed.ParseDuration(args[i+1]); err == nil {
			return slices.Concat(args[:i], []string{"--drain=" + args[i+1]}, args[i+2:])
		}
	}
	return args
}

func (f *drainFlag) check() error {
	if f.period < 0 {
		return errors.New("--drain must not be negative")
	}
	return nil
}

// run drains a broker. A second signal ends the process.
func (f *drainFlag) run(ctx context.Context, b *broker.Broker, logger *slog.Logger) {
	if f.period == 0 {
		return
	}
	if err := b.Drain(ctx, f.period); err != nil {
		logger.Warn("stopping without a drain", "error", err)
	}
}

// failWhileDraining returns a handler that answers with status 503 while a broker drains, and otherwise calls next.
func failWhileDraining(b *broker.Broker, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if b.Draining() {
			http.Error(w, "draining: the broker forwards sends to the master, and then stops",
				http.StatusServiceUnavailable)
			return
		}
		next.ServeHTTP(w, r)
	})
}
