// Package tables has the tables that a broker keeps in addition to its messages: the progress of consumer groups and
// of delayed messages, topics, and groups. It reads and writes RocketMQ's files with them, and merges the tables of
// brokers with the same messages: see [Consumers] and [Configs].
// Package progress gives users a part of it.
//
// # Files
//
//	config/consumerOffset.json                       [LoadOffsets]
//	  dataVersion        {counter, stateVersion, timestamp}; not in 4.9
//	  groupTopicMap      group → topics; derived, ignored; not in 4.9
//	  offsetTable        "topic@group" → queue id → next offset to consume; for other names see [Key.Names]
//	  pullOffsetTable    like offsetTable; 5.5, kept as it is
//	  warmlogPositions   epoch and stamp of each offset, deletions, and their log: see [Consumers]
//
//	config/topics.json                               [LoadTopics]
//	  dataVersion
//	  topicConfigTable   topic → {attributes, order, perm, readQueueNums, topicFilterType,
//	                              topicName, topicSysFlag, writeQueueNums}; attributes not in 4.9
//	  warmlogStamps      topic → time of the last change: see [Configs]
//
//	config/subscriptionGroup.json                    [LoadGroups]
//	  dataVersion
//	  forbiddenTable     group → topic → bits; not in 4.9
//	  subscriptionGroupTable  group → {groupName, consumeEnable, …}: see [Group]
//	  warmlogStamps           group → time of the last change
//
//	config/delayOffset.json                          [LoadDelayOffsets]
//	  dataVersion        not in 4.9
//	  offsetTable        delay level, from 1 → next offset in queue level − 1
//
// All are JSON in fastjson's dialect: see internal/base/fastjson. Source: ConsumerOffsetManager, TopicConfigManager,
// SubscriptionGroupManager and ScheduleMessageService. A file can begin with a byte order mark of UTF-8 or UTF-16.
//
// # Backups
//
// RocketMQ keeps the content before the last change of a file X in X.bak. A crash can leave X missing, empty or
// incomplete:
//
//	X        X.bak             result
//	valid    any               X
//	corrupt  valid             X.bak; [Origin] has the reason
//	corrupt  corrupt, missing  [ErrNoGoodCopy]
//	missing  valid             X.bak; [Origin] has the reason
//	missing  corrupt           [ErrNoGoodCopy]
//	missing  missing           fs.ErrNotExist: a new store, or the wrong directory
//
// If X exists and reading it fails (permission, disk error), that error is returned, since the backup may be older. In
// RocketMQ, ConfigManager is less strict: it uses X.bak in that case, begins with an empty table if both are corrupt,
// and 5.5 deletes a corrupt X.
//
// A corrupt X can also be an edit with a mistake, which [File.Save] would overwrite. Check Origin.Why before you save.
//
// # Validation
//
// A file is used as a whole or not at all. It is corrupt if it has a checksum and does not match it (see
// layout.VerifyChecksum), a name occurs twice, a table is missing, a value has another type, or a number is not written
// as Java writes it or is out of range. A member that is null counts as absent. Unknown members are kept ([Members]).
// Only entries that a broker stores without a check are ignored instead: see [Offsets].
package tables
