//go:build !linux

package sim_test

import "testing"

func TestSeeds(t *testing.T) { t.Skip("needs Linux") }
