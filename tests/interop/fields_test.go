package interop

import (
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/fields"
)

// Each field of RocketMQ's classes is listed as honoured, ignored or refused.
func TestEveryFieldIsAccountedFor(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	for _, e := range fields.All() {
		if len(e.Classes) == 0 {
			continue
		}
		listed := strings.Fields(e.Honoured)
		for _, x := range slices.Concat(e.Ignored, e.Refused, fields.Common) {
			listed = append(listed, strings.Fields(x.Fields)...)
		}
		for name := range strings.FieldsSeq(java(t, append([]string{"fields"}, e.Classes...)...)) {
			if !slices.Contains(listed, name) {
				t.Errorf("internal/testing/fields does not list the field %s of %v", name, e.Classes)
			}
		}
	}
}
