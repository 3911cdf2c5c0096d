package accounts

import (
	"fmt"
	"strings"
)

// Choice is a member with two values.
type Choice struct{ member, off, on string }

// The choices. Each is named after the value that it has when it is on.
var (
	Super    = Choice{"userType", "Normal", "Super"}
	Disabled = Choice{"userStatus", "enable", "disable"}
	Deny     = Choice{"decision", "Allow", "Deny"}
)

// Format returns one of the values.
func (c Choice) Format(on bool) string {
	if on {
		return c.on
	}
	return c.off
}

// Is reports whether a text is the value for on, in any case.
func (c Choice) Is(text string) bool { return strings.EqualFold(text, c.on) }

// Check returns an error if a text is neither of the values.
func (c Choice) Check(text string) error {
	if !c.Is(text) && !strings.EqualFold(text, c.off) {
		return fmt.Errorf("%s is %.20q, must be %s or %s", c.member, text, c.off, c.on)
	}
	return nil
}
