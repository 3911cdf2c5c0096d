// Package keyindex reads and writes the key index of a store: files that map the keys of messages to physical offsets in
// the commit log, in RocketMQ's format.
//
//   - [Index.Find] searches for a key.
//   - [Writer] adds keys, truncates the index and removes old files.
//   - [Buffer] collects keys while the writer waits for the disk. Its process also searches these [Buffered] keys.
//   - [Keyless] are the parts of the log that a search can skip although no file covers them.
//   - [Index.Survey] selects the files that a writer can continue.
//   - [Checker] compares the index with the log.
//
// A file can only be deleted as a whole, so expiry.go ends one early once most of its keys have expired.
//
// Readers work beside a running writer, RocketMQ's or this one: files may grow, appear, shrink or vanish at any time.
// A reader opens the files for the duration of one call and maps none of them.
//
// # Format
//
// A file is named after the time of its creation: local time, yyyyMMddHHmmssSSS. All integers are big-endian two's
// complement. S slots and E entries are settings of the broker, 5,000,000 and 20,000,000 by default. The file does not
// contain them.
//
//	offset       bytes  field
//	0            8      begin timestamp: store time of the first key's record, ms
//	8            8      end timestamp: store time of the last key's record
//	16           8      begin offset: physical offset of the first key's record
//	24           8      end offset: physical offset of the last key's record
//	32           4      used slots
//	36           4      count: number of the next entry; 0 before the first key, then 2, 3, ...
//	40           4*S    slots: number of the newest entry of each chain, 0 for none
//	40+4*S       20*E   entries; number 0 is never used
//
//	entry: 0     4      hash of the key (see [Hash]); its chain is slot hash % S
//	       4     8      physical offset of the record
//	       12    4      whole seconds from the begin timestamp to the record's store time
//	       16    4      number of the previous entry of the chain, 0 for none
//
// A file is full when count reaches E. The next one starts with the end values of the full file as its begin and end.
// RocketMQ computes the seconds of its first key from them before it sets the new ones. So the seconds of entry 1 are of
// no use, and the keys of one record can be in two files.
//
// Entries are in the order of the log. Of each record, UNIQ_KEY comes first, then the words of KEYS, then, since RocketMQ
// 5.4, its tag as "T#tag". RocketMQ 4.9 repeats the keys of the last records at a restart if they have no queue entry.
// Sources: IndexService, IndexFile and IndexHeader of RocketMQ, and files of real brokers.
//
// # Reliability
//
// The files have no checksums, so nothing in them is trusted. Each result of a search is compared with the record. A file
// that contradicts itself or the log is reported, its results are dropped, and the caller scans its part of the log. A
// slot or link that changed to another entry of the same chain hides keys from a search. [Index.Survey] detects that in
// the newest files, and [Checker] in all.
//
// A batch of keys is written in the order entries, slots, header. A truncation changes the header first, then the slots,
// then the entries. So after a kill at any moment, slots may be ahead of the header, but never lead to missing entries.
// Readers skip entries that the header does not count, and the next [Writer] removes them. A power cut can
// leave any subset of the unsynced pages: [Index.Survey] then computes the slots from the synced entries.
package keyindex
