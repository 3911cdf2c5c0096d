package broker

import (
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/fields"
)

func TestEveryRequestHasItsFieldsListed(t *testing.T) {
	for _, row := range requestTypes {
		describes := func(e fields.Entry) bool { return slices.Contains(e.Requests, row.name) }
		if !slices.ContainsFunc(fields.All(), describes) {
			t.Errorf("internal/testing/fields has no entry for %s", row.name)
		}
	}
}
