// Package progress keeps the progress of readers for a program that uses a store without package node.
//
//   - A [Bookmark] has the position of a single reader.
//   - [Consumers] has the offsets of consumer groups, and merges the tables of brokers with the same messages.
//     [LoadOffsets] and [File] read and write them in the format of RocketMQ's config/consumerOffset.json.
//   - A [Lag] is the distance of a group from the end of a queue.
package progress
