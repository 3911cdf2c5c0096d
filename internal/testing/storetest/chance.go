package storetest

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// Rounds returns the number of rounds of a random test: n, multiplied by WARMLOG_CRASH_ROUNDS.
func Rounds(n int) int {
	if f, err := strconv.ParseFloat(os.Getenv("WARMLOG_CRASH_ROUNDS"), 64); err == nil {
		return max(1, int(float64(n)*f))
	}
	return n
}

// Chance returns random numbers. Their seed is logged, and WARMLOG_CRASH_SEED repeats it.
func Chance(t testing.TB) *rand.Rand {
	t.Helper()
	seed, err := strconv.ParseUint(os.Getenv("WARMLOG_CRASH_SEED"), 10, 64)
	if err != nil {
		seed = rand.Uint64()
	}
	t.Logf("seed %d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}
