// Package examples has a complete program in each of its directories. Their tests run and kill them.
//
// To append exactly once, begin with eventstore or stream, and to consume exactly once with pipeline. To write a
// broker, begin with docs/tutorial.md. httpbroker has a protocol of its own, whose clients go to the slave for a
// backlog. redis, a module of its own, has a protocol whose clients stay at the master.
package examples
