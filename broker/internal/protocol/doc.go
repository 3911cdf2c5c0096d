// Package protocol contains the conventions of RocketMQ's requests that all parts of the broker share: header fields,
// message properties, valid and reserved names, and errors with the code of their answer.
//
// All input comes from untrusted clients. Malformed input results in a [Refusal], and decoding needs bounded memory.
// The package owns no tables, locks or files, so a crash does not affect it.
package protocol
