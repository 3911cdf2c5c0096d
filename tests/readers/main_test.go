package readers_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/warmlog/warmlog/internal/testing/tempdir"
)

func TestMain(m *testing.M) {
	tempdir.InMemory()
	goleak.VerifyTestMain(m)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
