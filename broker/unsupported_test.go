package broker_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
)

func TestStoresWithUnsupportedFeaturesAreRefused(t *testing.T) {
	topic := func(attribute string) string {
		return `{"topicConfigTable":{"T":{"topicName":"T","attributes":{` + attribute + `}}}}`
	}
	for _, row := range []struct{ feature, file, text string }{
		{"DLedger", "dledger-n0/currterm", "currTerm=1"},
		{"static topics", "config/topicQueueMapping.json", `{"topicQueueMappingInfoMap":{"T":{"hostedQueues":{0:[]}}}}`},
		{"compaction topics", "config/topics.json", topic(`"cleanup.policy":"COMPACTION"`)},
		{"batch consume queues", "config/topics.json", topic(`"queue.type":"BatchCQ"`)},
	} {
		dir := t.TempDir()
		must(t, os.Mkdir(filepath.Join(dir, filepath.Dir(row.file)), 0o755))
		must(t, os.WriteFile(filepath.Join(dir, row.file), []byte(row.text), 0o644))
		_, err := broker.Open(t.Context(), broker.Options{Dir: dir, Name: "a", Listen: "127.0.0.1:0", HA: "127.0.0.1:0"})
		if !errors.Is(err, warmlog.ErrUnsupported) || !strings.Contains(err.Error(), row.feature) {
			t.Errorf("%s: %v", row.feature, err)
		}
		if entries, _ := os.ReadDir(dir); len(entries) != 1 {
			t.Errorf("%s: the refused store has %v", row.feature, entries)
		}
	}
}

func TestRequestsForUnsupportedFeaturesAreRefused(t *testing.T) {
	c := connect(t, open(t, broker.Options{}))
	for feature, code := range map[string]int32{
		"static topics": remoting.UpdateStaticTopic, "queue.type=BatchCQ": remoting.UpdateAndCreateTopic, "cleanup.policy=COMPACTION": remoting.UpdateAndCreateTopic,
	} {
		a := c.ask(code, "", "topic", "T", "readQueueNums", 1, "writeQueueNums", 1, "perm", 6, "attributes", "+"+feature)
		if a.Code == remoting.Success || a.Remark != "this broker does not support "+feature {
			t.Errorf("%s: %+v", feature, a)
		}
	}
}
