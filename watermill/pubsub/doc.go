// Package pubsub is a Publisher and a Subscriber for Watermill (https://watermill.io). They keep their messages in a
// node of warmlog, inside your process.
//
// Open the node once, and pass it to any number of publishers and subscribers. Close those before the node. For
// replication, open it with package cluster, and run the same program at each node. Each of them publishes. The master
// delivers, and the subscriptions of the others wait to replace it.
//
// The payload of a message is the body of its record. The UUID is the first header, named _watermill_message_uuid, and
// the metadata are the others. So programs without Watermill can share the topics.
package pubsub
