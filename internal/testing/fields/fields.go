// Package fields records what the broker and the name service do with each field of RocketMQ's requests, and with each
// stored setting of topics and groups. A field is honoured, ignored, or refused. A field that narrows a change or a
// deletion is never ignored.
//
// The tests of this package write the exceptions to docs/reference/requests.md. A test in tests/interop compares the
// entries with the fields of RocketMQ's classes.
package fields

import "slices"

// An Entry describes requests with the same fields, or one kind of stored settings.
type Entry struct {
	// Requests has names from RocketMQ's RequestCode. It is empty for stored settings.
	Requests []string
	// Settings names the owner of stored settings, such as "topic".
	Settings string
	// Classes has the simple names of RocketMQ's classes for the header, the body, and the objects in the body. It is
	// empty for a request without fields.
	Classes []string
	// Honoured has the fields that have their effect, separated by spaces.
	Honoured string
	// Noted has those of the honoured fields whose effect may surprise a user.
	Noted []Exception
	// Ignored has the fields without an effect.
	Ignored []Exception
	// Refused has the fields that make a request fail, with some values or with all.
	Refused []Exception
}

// An Exception is a reason why fields are not honoured, or a note on honoured ones.
type Exception struct {
	Fields string // separated by spaces
	Reason string // a phrase in Markdown, in lower case and without a full stop
}

// Common has the ignored fields that most headers inherit. An Entry lists them only if it treats them differently.
// Source: RpcRequestHeader, TopicRequestHeader.
var Common = []Exception{
	{"ns nsd", "clients put their namespace into the names of topics and groups"},
	{"bname oway lo", "they serve RocketMQ's proxy and static topics"},
}

// All returns the entries of the broker, the name service, and the stored settings.
func All() []Entry { return slices.Concat(producers, consumers, pops, admin, nameService, settings) }
