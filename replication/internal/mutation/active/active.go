// Package active tells a core that was built with all its mutants which one is switched on. See package mutation.
package active

import (
	"os"
	"strconv"
)

// Variable is the environment variable with the number of the mutant. Without it, the core is the original.
const Variable = "WARMLOG_MUTANT"

var mutant, _ = strconv.Atoi(os.Getenv(Variable))

// Reached has an element for each mutant, unless it is nil. [On] sets it, so only one goroutine may run a core then.
var Reached []bool

// On reports whether a mutant is switched on. The core calls it only where that mutant can make a difference.
func On(number int) bool {
	if Reached != nil {
		Reached[number] = true
	}
	return number == mutant
}

// Choose returns the original value, or that of a mutant if it is on.
func Choose[T any](number int, original T, mutated func() T) T {
	if On(number) {
		return mutated()
	}
	return original
}
