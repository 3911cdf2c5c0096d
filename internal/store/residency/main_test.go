package residency_test

import (
	"testing"

	"github.com/warmlog/warmlog/internal/testing/tempdir"
)

func TestMain(m *testing.M) {
	tempdir.InMemory()
	m.Run()
}
