package fuzz_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/warmlog/warmlog/internal/testing/tempdir"
)

func TestMain(m *testing.M) {
	tempdir.HalfFull() // the backlog cache takes only space that is plentiful
	goleak.VerifyTestMain(m)
}
