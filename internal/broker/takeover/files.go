package takeover

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/warmlog/warmlog/internal/base/fastjson"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/tables"
)

func configFile(paths layout.Store, name string) string { return filepath.Join(paths.Config(), name) }

// readConfig decodes a JSON file of RocketMQ. If the file is missing or empty, it decodes the backup, as RocketMQ does.
// Without either, it returns the zero value.
func readConfig[T any](path string) (value T, err error) {
	for _, name := range []string{path, path + ".bak"} {
		text, err := os.ReadFile(name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return value, err
		}
		if len(text) > 0 {
			err := fastjson.Unmarshal(text, &value)
			return value, err
		}
	}
	return value, nil
}

// timerCheckpoint is the file config/timercheck. RocketMQ has delivered the timer messages below queueOffset that were
// due before readTime, in ms since 1970.
type timerCheckpoint struct{ readTime, queueOffset int64 }

// readTimerCheckpoint returns the checkpoint, or one that covers nothing.
func readTimerCheckpoint(paths layout.Store) timerCheckpoint {
	f, err := os.Open(configFile(paths, "timercheck"))
	if err != nil {
		return timerCheckpoint{}
	}
	defer f.Close()
	var head struct{ ReadTime, TimerLog, QueueOffset, MasterQueueOffset int64 }
	if binary.Read(f, binary.BigEndian, &head) != nil {
		return timerCheckpoint{}
	}
	return timerCheckpoint{head.ReadTime, min(head.QueueOffset, head.MasterQueueOffset)}
}

// orderedPop is the last ordered pop of a queue in config/consumerOrderInfo.json.
type orderedPop struct {
	PopTime   int64           `json:"popTime"`
	Invisible int64           `json:"i"`
	Steps     []int64         `json:"o"`  // the first offset, and the distances of the others from it
	Visible   map[int64]int64 `json:"ot"` // by offset: the changed end of the invisible time
	Repeats   map[int64]int64 `json:"oc"` // by offset
	AckedBits int64           `json:"cm"` // bit i acknowledges message i
}

func (o orderedPop) offsets() (all []int64) {
	for i, step := range o.Steps {
		if i > 0 {
			step += o.Steps[0]
		}
		all = append(all, step)
	}
	return all
}

// readOrders returns the ordered pops. If the file is corrupt, their messages are only delivered again earlier.
func readOrders(paths layout.Store) map[target]orderedPop {
	type file struct {
		Table map[tables.Key]map[int32]orderedPop `json:"table"`
	}
	orders, err := readConfig[file](configFile(paths, "consumerOrderInfo.json"))
	if err != nil {
		return nil
	}
	all := map[target]orderedPop{}
	for key, queues := range orders.Table {
		topic, group := key.Names()
		for queue, pop := range queues {
			all[target{group, topic, queue}] = pop
		}
	}
	return all
}

// modesFile has the groups that the broker tells to pop.
const modesFile = "messageRequestMode.json"

// Mode says how the push consumers of a group request the messages of a topic.
type Mode struct {
	Group, Topic string
	Pops         bool
	Share        int32 // see tables.Group.PopTopics
}

// ReadModes returns the modes that RocketMQ has saved in a store.
func ReadModes(paths layout.Store) ([]Mode, error) {
	type file struct {
		Topics map[string]map[string]struct {
			Mode  string `json:"mode"`
			Share int32  `json:"popShareQueueNum"`
		} `json:"messageRequestModeMap"`
	}
	modes, err := readConfig[file](configFile(paths, modesFile))
	if err != nil {
		return nil, err
	}
	var all []Mode
	for topic, groups := range modes.Topics {
		for group, m := range groups {
			all = append(all, Mode{group, topic, m.Mode == "POP", m.Share})
		}
	}
	return all, nil
}
