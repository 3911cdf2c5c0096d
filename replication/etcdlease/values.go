package etcdlease

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/replication"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// keys are the two keys of a cluster at one revision of etcd.
type keys struct{ leader, state entry }

// entry is the value of a key, and the revision of its last change. It is zero if the key does not exist.
type entry struct {
	value    string
	revision int64
}

// unchanged returns the conditions of a transaction that needs a key to be as it was read. The revision alone is not
// enough, because another one may have the same number after etcd has lost its data.
func (e entry) unchanged(key string) []clientv3.Cmp {
	same := []clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(key), "=", e.revision)}
	if e.revision != 0 {
		same = append(same, clientv3.Compare(clientv3.Value(key), "=", e.value))
	}
	return same
}

// state is the value of the state key.
type state struct {
	Epoch  int64                `json:"epoch"` // of the last leader
	InSync []replication.Member `json:"inSync"`
}

// valueVersion is the format of both values. They have no field "version" as long as it is 1.
const valueVersion = 1

// maxEpoch leaves room for the next epoch.
const maxEpoch = math.MaxInt64 - 1

// encode returns a value as JSON.
func encode(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // strings and numbers only
	}
	return string(b)
}

// parse returns the state of the cluster without its revision. An error names the key.
func (k *keys) parse(prefix string) (c replication.Cluster, err error) {
	err = cmp.Or(
		layout.CheckJSONVersion("etcd key "+prefix+"state", []byte(k.state.value), valueVersion),
		layout.CheckJSONVersion("etcd key "+prefix+"leader", []byte(k.leader.value), valueVersion),
	)
	if err != nil {
		return c, err
	}
	if k.state != (entry{}) {
		s, err := parseState(k.state.value)
		if err != nil {
			return c, fmt.Errorf("etcd key %sstate: %w", prefix, err)
		}
		c.Epoch, c.InSync = s.Epoch, s.InSync
	}
	if k.leader != (entry{}) {
		if c.Leader, err = parseLeader(k.leader.value); err != nil {
			return replication.Cluster{}, fmt.Errorf("etcd key %sleader: %w", prefix, err)
		}
	}
	return c, nil
}

func parseLeader(value string) (*replication.Member, error) {
	var m replication.Member
	if err := json.Unmarshal([]byte(value), &m); err != nil {
		return nil, err
	}
	if m.ID == "" {
		return nil, errors.New("the leader has no id")
	}
	return &m, nil
}

func parseState(value string) (s state, err error) {
	if err := json.Unmarshal([]byte(value), &s); err != nil {
		return state{}, err
	}
	if s.Epoch <= 0 || s.Epoch > maxEpoch {
		return state{}, fmt.Errorf("epoch %d is out of range", s.Epoch)
	}
	if len(s.InSync) == 0 {
		return state{}, errors.New("the in-sync set is empty")
	}
	seen := map[string]bool{}
	for _, m := range s.InSync {
		if m.ID == "" {
			return state{}, errors.New("a node of the in-sync set has no id")
		}
		if seen[m.ID] {
			return state{}, fmt.Errorf("node %s is in the in-sync set twice", m.ID)
		}
		seen[m.ID] = true
	}
	return s, nil
}
