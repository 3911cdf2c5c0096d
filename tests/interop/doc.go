// Package interop tests the broker and the name service with RocketMQ's own clients, brokers, name servers and tools. It
// is a separate module, so that the engine does not depend on them.
//
// RocketMQ's Go client is used as a library. All Java code runs in one process, java/src/Console.java, which the tests
// control: starting a JVM per test would take most of the time. ./run builds it and runs all tests.
//
// TestAnswers and TestNameAnswers send the same requests to RocketMQ's servers and to this project's, and compare the
// answers field by field. answers_format_test.go lists the intended differences.
//
// TestFailOver has the whole fail-over of consumers. TestSlaveIsPromoted and TestMasterIsElected replace the master under load,
// and print for how long clients could not read or write. The Java clients of these tests refresh their routes twice a second;
// by default they do so every 30 s.
//
// TestRollingRestart restarts three brokers with --drain, and kills their master. BenchmarkRollingRestart does so with
// the defaults of client and broker, which takes three minutes, and reports the longest pauses of the producer:
//
//	./run -run '^$' -bench RollingRestart
//
// TestGroupsAreAddedAndRemovedUnderLoad runs the commands of docs/broker/scaling.md. BenchmarkScaling does so with
// clients that refresh their routes every 30 s, which takes minutes.
//
// grpc/run runs TestProxy: the gRPC clients for Java, Node.js and Python use the broker through RocketMQ's proxy. ./run skips
// it, because it needs downloads from Maven, npm and PyPI.
//
// WARMLOG_KILLS is the number of kills in TestMastersKilled. The default of 2 takes seconds, 100 take 10 minutes and
// include RocketMQ brokers.
package interop
