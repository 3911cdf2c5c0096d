// Package endtoend measures brokers as their clients see them: over RocketMQ's protocol, with each broker in a process
// of its own. bench/README.md describes the rows and the figures of BenchmarkTraffic, which it implements.
//
// Only the measured broker runs. The processes of the others are suspended until their turn.
package endtoend
