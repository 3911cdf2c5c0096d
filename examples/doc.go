// Package examples has a complete program in each of its directories. Their tests run and kill them.
//
// To append exactly once, begin with eventstore or stream, and to consume exactly once with pipeline. To write a
// broker, begin with httpbroker.
package examples
