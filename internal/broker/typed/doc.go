// Package typed parses input as people type it: sizes, durations, times, and lists of addresses.
//
// Each parser accepts all that the standard parser of its type accepts, with the same result. Input that could mean two
// things is an error. An error says which forms are valid, and the caller adds the name of the flag, key or file.
package typed
