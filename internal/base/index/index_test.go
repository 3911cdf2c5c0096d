package index

import (
	"fmt"
	"testing"
)

func TestKeyLeavesWithItsLastValue(t *testing.T) {
	var s Sets[string, int]
	s.Remove("unknown", 1)
	for _, value := range []int{1, 2, 2} {
		s.Add("a", value)
	}
	s.Add("b", 1)
	for value := range s["a"] {
		s.Remove("a", value)
	}
	if got := fmt.Sprint(s); got != "map[b:map[1:{}]]" {
		t.Error(got)
	}
}
