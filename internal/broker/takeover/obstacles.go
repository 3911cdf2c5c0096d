package takeover

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/message"
)

// Obstacle is state of RocketMQ that the broker cannot continue.
type Obstacle struct {
	What   string `json:"what"`
	Path   string `json:"path"`
	Count  int64  `json:"count"`
	Unit   string `json:"unit"` // of Count, in the plural
	Advice string `json:"advice"`
	// CanAbandon is set if the broker can serve the rest of the store.
	CanAbandon bool `json:"canAbandon"`
}

func (o Obstacle) String() string {
	return fmt.Sprintf("%s: %s (%s: %d): %s", o.Path, o.What, o.Unit, o.Count, o.Advice)
}

// found returns the obstacles that count anything.
func found(all ...Obstacle) []Obstacle {
	return slices.DeleteFunc(all, func(o Obstacle) bool { return o.Count == 0 })
}

// Unsupported returns the features whose messages the broker would miss, or serve at wrong offsets. They rule out a
// store whatever has written it last. The store itself refuses batch consume queues and several log paths.
func Unsupported(paths layout.Store) []Obstacle {
	const drain = "consume their messages with RocketMQ, and delete them"
	var dledgers, compacted int64
	for _, dir := range directories(string(paths)) {
		if strings.HasPrefix(filepath.Base(dir), "dledger-") {
			dledgers++
		}
	}
	mappings := configFile(paths, "topicQueueMapping.json")
	text, _ := os.ReadFile(mappings) // most stores have none
	static := int64(bytes.Count(text, []byte(`"hostedQueues"`)))
	topicsFile := configFile(paths, "topics.json")
	if topics, _, err := tables.LoadTopics(topicsFile); err == nil { // the broker reports an error
		for _, topic := range topics.Table {
			if topic.Attributes["cleanup.policy"] == "COMPACTION" {
				compacted++
			}
		}
	}
	return found(
		Obstacle{"DLedger", string(paths), dledgers, "logs", "move the clients to a broker with a new store", false},
		Obstacle{"static topics", mappings, static, "topics", drain, false},
		Obstacle{"compaction topics", topicsFile, compacted, "topics", drain, false},
	)
}

// fileObstacles returns the state in RocketMQ's files that the broker does not read.
func fileObstacles(paths layout.Store) []Obstacle {
	all := append(databases(paths), lightQueues(paths), lightProgress(paths), tieredFiles(paths))
	if _, err := ReadModes(paths); err != nil {
		all = append(all, unreadableFile(configFile(paths, modesFile), err))
	}
	return found(all...)
}

func unreadableFile(path string, cause error) Obstacle {
	return Obstacle{fmt.Sprintf("cannot be read: %v", cause), path, 1, "files", "repair or remove it", true}
}

// directories returns the paths of the directories in a directory. The store reports one that cannot be read.
func directories(dir string) (paths []string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if st, err := os.Stat(path); err == nil && st.IsDir() {
			paths = append(paths, path)
		}
	}
	return paths
}

// databaseBytes returns the size of the tables and write-ahead logs of a RocksDB database. It is 0 if nothing was ever
// written to it, or if the directory has none.
func databaseBytes(dir string) (n int64) {
	if _, err := os.Stat(filepath.Join(dir, "CURRENT")); err != nil {
		return 0
	}
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if st, err := e.Info(); err == nil && slices.Contains([]string{".sst", ".log"}, filepath.Ext(e.Name())) {
			n += st.Size()
		}
	}
	return n
}

// databases returns RocketMQ's state in RocksDB, except for users and for queues, which are rebuilt from the log.
func databases(paths layout.Store) (all []Obstacle) {
	const export = "export them as JSON files to the directory config (mqadmin rocksDBConfigToJson), " +
		"and move the database aside"
	for _, dir := range append(directories(string(paths)), directories(paths.Config())...) {
		what, advice := "state", "let RocketMQ finish that work with the setting off, and move the database aside"
		switch name := filepath.Base(dir); {
		case name == "users", name == "acls", strings.HasPrefix(name, "consumequeue"):
			continue
		case name == "kvStore":
			what = "popped messages"
			advice = "let consumers acknowledge them, or move them to the log with popConsumerKVServiceEnable=false, " +
				"and move the database aside"
		case name == "rocksdbstore":
			what = "timer messages, transactions or keys"
		case name == "topics":
			what, advice = "topics", export
		case name == "subscriptionGroups":
			what, advice = "groups", export
		case name == "consumerOffsets":
			what, advice = "consumer offsets", export
		case filepath.Dir(dir) == paths.Config():
			what, advice = "topics, groups and consumer offsets", export
		}
		all = append(all, Obstacle{what + " in RocksDB", dir, databaseBytes(dir), "bytes", advice, true})
	}
	return all
}

func lightQueues(paths layout.Store) Obstacle {
	o := Obstacle{"light message queues (LMQ)", paths.ConsumeQueue(), 0, "queues",
		"move their consumers to the topics of the messages", true}
	topics, _ := os.ReadDir(o.Path) // the store reports an error
	for _, topic := range topics {
		if message.IsLight(topic.Name()) {
			o.Count++
		}
	}
	return o
}

// lightProgress counts the progress of a broker with enableLmq, which has that of all groups in another file.
func lightProgress(paths layout.Store) Obstacle {
	type file struct {
		Light  map[string]int64           `json:"lmqOffsetTable"`
		Others map[string]map[int32]int64 `json:"offsetTable"`
	}
	path := configFile(paths, "lmqConsumerOffset.json")
	offsets, err := readConfig[file](path)
	if err != nil {
		return unreadableFile(path, err)
	}
	return Obstacle{"consumer offsets of a broker with LMQ", path, int64(len(offsets.Light) + len(offsets.Others)),
		"entries", "rename the file to consumerOffset.json, which keeps those of ordinary topics", true}
}

func tieredFiles(paths layout.Store) Obstacle {
	type file struct {
		Queues map[string]map[string]json.RawMessage `json:"commitLogFileSegmentTable"`
	}
	path := configFile(paths, "tieredStoreMetadata.json")
	metadata, err := readConfig[file](path)
	if err != nil {
		return unreadableFile(path, err)
	}
	o := Obstacle{"messages in tiered storage", path, 0, "files",
		"let consumers read those that the local log lacks, and move the file aside", true}
	for _, files := range metadata.Queues {
		o.Count += int64(len(files))
	}
	return o
}

// AccessFiles returns the paths of RocketMQ's users and permissions. Release 5 keeps them in the store. The files of
// release 4 are in its home directory, which can be the same.
func AccessFiles(paths layout.Store) (all []string) {
	for _, name := range []string{"users", "acls"} {
		if dir := configFile(paths, name); databaseBytes(dir) > 0 {
			all = append(all, dir)
		}
	}
	for _, dir := range []string{string(paths), filepath.Join(string(paths), "conf"), paths.Config()} {
		files := []string{filepath.Join(dir, "plain_acl.yml")}
		entries, _ := os.ReadDir(filepath.Join(dir, "acl")) // most stores have none
		for _, e := range entries {
			files = append(files, filepath.Join(dir, "acl", e.Name()))
		}
		for _, path := range files {
			if text, err := os.ReadFile(path); os.IsPermission(err) || bytes.Contains(text, []byte("accessKey")) {
				all = append(all, path)
			}
		}
	}
	return all
}
