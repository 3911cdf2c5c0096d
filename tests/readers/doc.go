// Package readers tests that all readers agree on what is a message, and on what they report about the others.
//
//	table_test.go    the readers, and what each gets in each state
//	states_test.go   how messages are removed, hidden, corrupted and repaired, and where they are then read
//	cached_test.go   the same states, when the messages come from the backlog cache
//	renewal_test.go  the state that a repair brings back
//	end_test.go      where a reader finds the end of a queue
//
// A new reader gets a row in the table, and a new way to lose a message gets a state.
package readers
