package warmlog_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// must fails the test on an error.
var must = storetest.Must

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
