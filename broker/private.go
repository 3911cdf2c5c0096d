package broker

import (
	"github.com/warmlog/warmlog/internal/base/private"
	"github.com/warmlog/warmlog/internal/broker/config"
)

// privateOptions has the methods of [Options] that only this module calls.
type privateOptions struct{ o *Options }

//lint:ignore U1000 package private uses it
type optionsAccess = private.Access[*Options, privateOptions]

func (privateOptions) Wrap(o *Options) privateOptions { return privateOptions{o} }

// SetGiven names the settings that the operator has set by a flag or in the configuration file. The store drops a
// change by UPDATE_BROKER_CONFIG when its setting is newly given, even with the default value.
func (p privateOptions) SetGiven(given config.Given) { p.o.given = given }

// SetAsWritten has the settings that differ from the text of the configuration file, with their values in that text.
// The store keeps a change by UPDATE_BROKER_CONFIG while that text stays the same.
func (p privateOptions) SetAsWritten(values config.Properties) { p.o.asWritten = values }
