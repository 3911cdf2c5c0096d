package broker

import "github.com/warmlog/warmlog/internal/broker/config"

// SetGiven names the settings that the operator has set, in an internal type.
//
// Deprecated: There is no successor. Only the command warmlog has such settings.
func (o *Options) SetGiven(given config.Given) { privateOptions{o}.SetGiven(given) }

// SetAsWritten has settings as the configuration file spells them, in an internal type.
//
// Deprecated: There is no successor. Only the command warmlog has such a file.
func (o *Options) SetAsWritten(values config.Properties) { privateOptions{o}.SetAsWritten(values) }
