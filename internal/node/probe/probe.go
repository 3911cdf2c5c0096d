// Package probe answers readiness probes over HTTP, in the same form at nodes and at arbiters.
package probe

import (
	"context"
	"io"
	"net/http"

	"github.com/warmlog/warmlog/internal/base/fault"
)

// Readiness returns the handler of /readyz. It has status 503 and the reason, in one line, if a check fails.
func Readiness(check func(context.Context) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		if err := check(r.Context()); err != nil {
			http.Error(w, "not ready: "+fault.OneLine(err.Error()), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		_, _ = io.WriteString(w, "ok\n") // fails if the client has left
	})
}
