package broker_test

import (
	"context"
	"math"
	"strconv"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/purge"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/offline"
)

// requests are valid requests. fields alternates between names and values.
var requests = []struct {
	code   int32
	fields string
	body   string
}{
	{remoting.SendMessage, "producerGroup P topic T defaultTopic TBW102 defaultTopicQueueNums 4 queueId 0 sysFlag 0 bornTimestamp 1 flag 0 properties KEYS\x01k\x02 reconsumeTimes 0", "body"},
	{remoting.SendMessageV2, "a P b T c TBW102 d 4 e 0 f 0 g 1 h 0 i DELAY\x011\x02 j 0 k false l 3", "body"},
	{remoting.SendMessageV2, "b T e 0 f 4 g 1 h 0 i TRAN_MSG\x01true\x02PGROUP\x01P\x02UNIQ_KEY\x01K\x02", "body"},
	{remoting.EndTransaction, "producerGroup P tranStateTableOffset 0 commitLogOffset 0 commitOrRollback 8 msgId K", ""},
	{remoting.SendMessageV2, "b T e 0 f 0 g 1 h 0 i TIMER_DELAY_MS\x0150\x02UNIQ_KEY\x01K\x02", "body"},
	{remoting.RecallMessage, "topic T recallHandle djEgVCBicm9rZXItYSAxIEs=", ""},
	{remoting.SendReplyMessageV2, "b T e 0 f 0 g 1 h 0 i REPLY_TO_CLIENT\x01C\x02", "body"},
	{remoting.SendBatchMessage, "a P b T c TBW102 d 4 e 0 f 0 g 1 h 0 m true", "\x00\x00\x00\x17\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01x\x00\x00"},
	{remoting.PullMessage, "consumerGroup G topic T queueId 0 queueOffset 0 maxMsgNums 32 maxMsgBytes 100 sysFlag 7 commitOffset 1 suspendTimeoutMillis 1 subscription a||b subVersion 0 expressionType TAG", ""},
	{remoting.LitePullMessage, "consumerGroup G topic T queueId 0 queueOffset 9 maxMsgNums 32 sysFlag 2 commitOffset 0 suspendTimeoutMillis 1 subVersion 0", ""},
	{remoting.ConsumerSendBack, "group G offset 0 delayLevel 1 originMsgId x originTopic T maxReconsumeTimes 3", ""},
	{remoting.QueryConsumerOffset, "consumerGroup G topic T queueId 0 setZeroIfNotFound false", ""},
	{remoting.UpdateConsumerOffset, "consumerGroup G topic T queueId 0 commitOffset 1", ""},
	{remoting.GetMaxOffset, "topic T queueId 0", ""},
	{remoting.GetMinOffset, "topic T queueId 0", ""},
	{remoting.SearchOffsetByTimestamp, "topic T queueId 0 timestamp 1 boundaryType UPPER", ""},
	{remoting.GetEarliestStoreTime, "topic T queueId 0", ""},
	{remoting.HeartBeat, "", `{"clientID":"C","consumerDataSet":[{"consumeFromWhere":"CONSUME_FROM_LAST_OFFSET","consumeType":"CONSUME_PASSIVELY","groupName":"G","messageModel":"CLUSTERING","subscriptionDataSet":[{"codeSet":[1],"expressionType":"TAG","subString":"a","subVersion":1,"tagsSet":["a"],"topic":"T"}]}],"producerDataSet":[{"groupName":"P"}]}`},
	{remoting.UnregisterClient, "clientID C producerGroup P consumerGroup G", ""},
	{remoting.GetConsumerListByGroup, "consumerGroup G", ""},
	{remoting.CheckClientConfig, "", `{"clientId":"C","group":"G","subscriptionData":{"expressionType":"TAG","topic":"T"}}`},
	{remoting.LockBatch, "", `{"clientId":"C","consumerGroup":"G","mqSet":[{"brokerName":"b","queueId":0,"topic":"T"}]}`},
	{remoting.UnlockBatch, "", `{"clientId":"C","consumerGroup":"G","mqSet":[{"brokerName":"b","queueId":0,"topic":"T"}]}`},
	{remoting.ViewMessageByID, "offset 0", ""},
	{remoting.QueryMessage, "topic T key k maxNum 32 beginTimestamp 0 endTimestamp 9223372036854775807", ""},
	{remoting.UpdateAndCreateTopic, "topic T2 defaultTopic TBW102 readQueueNums 4 writeQueueNums 4 perm 6 topicFilterType SINGLE_TAG topicSysFlag 0 order false", ""},
	{remoting.GetTopicConfig, "topic T", ""},
	{remoting.DeleteTopicInBroker, "topic T2", ""},
	{remoting.UpdateAndCreateGroup, "", `{"groupName":"G2","retryQueueNums":1,"retryMaxTimes":3,"attributes":{"a":"b"},"other":{"a":[1]}}`},
	{remoting.DeleteGroup, "groupName G2", ""},
	{remoting.CreateUser, "username U", `{"username":"U","password":"C","userType":"Normal"}`},
	{remoting.UpdateUser, "username U", `{"username":"U","userStatus":"disable"}`},
	{remoting.CreateACL, "subject User:U", `{"policies":[{"entries":[{"resource":"Topic:T","actions":["Pub"],"sourceIps":["::1"],"decision":"Allow"}]}]}`},
	{remoting.UpdateACL, "subject User:U", `{"policies":[{"entries":[{"resource":"T","actions":["Pub"],"decision":"Deny"}]}]}`},
	{remoting.GetUser, "username U", ""},
	{remoting.ListUsers, "filter U", ""},
	{remoting.GetACL, "subject User:U", ""},
	{remoting.ListACLs, "subjectFilter U resourceFilter T", ""},
	{remoting.DeleteACL, "subject User:U resource Topic:T", ""},
	{remoting.DeleteUser, "username U", ""},
	{remoting.GetAllTopicConfig, "", ""},
	{remoting.GetAllGroupConfig, "", ""},
	{remoting.GetAllConsumerOffset, "", ""},
	{remoting.GetAllDelayOffset, "", ""},
	{remoting.UpdateBrokerConfig, "", "brokerId=0"},
	{remoting.ResetOffset, "topic T group G timestamp -1", ""},
	{remoting.PopMessage, "consumerGroup G topic T queueId -1 maxMsgNums 2 invisibleTime 1 pollTime 0 initMode 1 expType TAG exp * order true attemptId a", ""},
	{remoting.PeekMessage, "consumerGroup G topic T queueId 0 maxMsgNums 2", ""},
	{remoting.Notification, "consumerGroup G topic T queueId 0 pollTime 1", ""},
	{remoting.PollingInfo, "consumerGroup G topic T queueId 0", ""},
	{remoting.AckMessage, "consumerGroup G topic T queueId 0 offset 0 extraInfo 0\t1\t1\t1", ""},
	{remoting.ChangeInvisibleTime, "consumerGroup G topic T queueId 0 offset 0 invisibleTime 1 extraInfo 0\t1\t1\t1", ""},
	{remoting.BatchAckMessage, "", `{"acks":[{"c":"G","t":"T","so":0,"q":0,"rq":1,"b":"Bw=="}]}`},
	{remoting.GetGroupConfig, "group G", ""},
	{remoting.SetMessageRequestMode, "", `{"topic":"T","consumerGroup":"G","mode":"POP","popShareQueueNum":0}`},
	{remoting.QueryAssignment, "", `{"topic":"T","consumerGroup":"G","clientId":"C","strategyName":"AVG","messageModel":"CLUSTERING"}`},
	{remoting.GetAllMessageRequestMode, "", ""},
	{remoting.GetBrokerRuntimeInfo, "", ""},
	{remoting.GetBrokerConfig, "", ""},
	{remoting.GetProducerConnectionList, "producerGroup P", ""},
	{remoting.GetAllProducerInfo, "", ""},
	{remoting.GetConsumerStatus, "group G topic T clientAddr C", ""},
	{remoting.GetConsumerRunningInfo, "consumerGroup G clientId C", ""},
	{remoting.ConsumeMessageDirectly, "consumerGroup G clientId C msgId 7F00000100002A9F0000000000000000", ""},
	{remoting.GetSystemTopicsInBroker, "", ""},
	{remoting.ViewBrokerStatsData, "statsName GROUP_GET_NUMS statsKey T@G", ""},
	{remoting.UpdateStaticTopic, "", ""},
	{remoting.PullMessage, "consumerGroup G topic T queueId 0 queueOffset 0 maxMsgNums 32 sysFlag 4 subscription KEYS='k'OR(a>1) expressionType SQL92", ""},
	{remoting.GetBrokerConsumeStats, "isOrder false", ""},
	{remoting.QueryTopicConsumeByWho, "topic T", ""},
	{remoting.GetTopicStatsInfo, "topic T", ""},
	{remoting.GetConsumeStats, "consumerGroup G topic T", ""},
	{remoting.GetConsumerConnectionList, "consumerGroup G", ""},
	{remoting.UpdateAndCreateTopicList, "", `{"topicConfigList":[{"topicName":"T2","attributes":{"+a":"1"}}]}`},
	{remoting.UpdateAndCreateGroupList, "", `{"groupConfigList":[{"groupName":"G2","retryMaxTimes":3}]}`},
	{remoting.QueryConsumeQueue, "topic T queueId 0 index 0 count 10 consumerGroup G", ""},
	{purge.RequestCode, "", `{"topic":"T","queue":0,"below":0}`},
	{purge.RequestCode, "", `{"topic":"T","allQueues":true,"before":0,"dryRun":true}`},
	{remoting.GetBrokerHAStatus, "", ""},
	{remoting.DeleteExpiredCommitLog, "", ""},
	{remoting.CleanExpiredQueues, "", ""},
	{remoting.CleanUnusedTopics, "", ""},
	{remoting.ResumeCheckHalfMessage, "topic T msgId 7F00000100002A9F0000000000000000", ""},
}

// unusualValues are values of fields that no client sends.
var unusualValues = []string{
	"", "-1", "0", "2147483647", "-2147483648", "2147483648", strconv.Itoa(math.MaxInt64), strconv.Itoa(math.MinInt64), "1e9", "NaN",
	"$ref", "../../x", ".", "..", "a/b", "a@b", "%RETRY%", "%RETRY%$ref", "%DLQ%", "%RETRY%%RETRY%G", "TBW102", "SCHEDULE_TOPIC_XXXX", "\x00", "\xff", "\xfe", "a\x01b\x02c", "é", "\"", `\`, " ",
	strings.Repeat("x", 300), strings.Repeat("\xff", 70_000), strings.Repeat("a\x01b\x02", 10_000), "REAL_TOPIC\x01../x\x02DELAY\x0118\x02", "TRAN_MSG\x01true\x02",
}

// FuzzRequests checks that every request is answered, or ends its connection. Other clients are served, and the
// broker's tables can be parsed.
//
//fuzz:short 1000x
func FuzzRequests(f *testing.F) {
	long.WithoutRace(f)
	long.Slow(f)
	for _, r := range requests {
		f.Add(r.code, byte(0), r.fields, []byte(r.body))
		fields := strings.Split(r.fields, " ")
		for i := 1; i < len(fields); i += 2 {
			for j, value := range unusualValues {
				valid := fields[i]
				fields[i] = strings.ReplaceAll(value, " ", "_")
				f.Add(r.code, byte(j), strings.Join(fields, " "), []byte(r.body))
				fields[i] = valid
			}
		}
		for _, body := range []string{"", "{", "{}", "[]", "null", `{"a":`, "\xff"} {
			f.Add(r.code, byte(0), r.fields, []byte(body))
		}
		for _, name := range []string{`"G"`, `"G2"`, `"T"`, `"C"`, "0"} {
			for _, value := range unusualValues {
				if name != "0" {
					value = strconv.Quote(value)
				}
				if body := strings.ReplaceAll(r.body, name, value); body != r.body {
					f.Add(r.code, byte(0), r.fields, []byte(body))
				}
			}
		}
	}
	dir := f.TempDir()
	b := begin(f, secured(f, broker.Options{Dir: dir}))
	f.Cleanup(func() { must(f, b.Close()) })
	done := 0
	var fuzzed, other client
	f.Fuzz(func(t *testing.T, code int32, flag byte, fields string, body []byte) {
		if done++; done%5000 == 0 {
			must(t, b.Close())
			checkStore(t, dir)
			b = begin(t, secured(t, broker.Options{Dir: dir}))
			fuzzed.conn = nil
		}
		if fuzzed.conn == nil {
			fuzzed, other = dial(t, b), dial(t, b)
		}
		fuzzed.t, other.t = t, t
		cmd := &remoting.Command{Code: code, Version: remoting.Version, Encoding: remoting.Encoding(flag & 1), Body: body}
		names := strings.Split(fields, " ")
		for i := 0; i+1 < len(names); i += 2 {
			if (names[i] == "suspendTimeoutMillis" || names[i] == "pollTime") && len(names[i+1]) > 1 {
				names[i+1] = "9" // otherwise a long poll may take 20 s
			}
			cmd.Fields.Set(names[i], names[i+1])
		}
		if flag&2 != 0 {
			_ = fuzzed.conn.SendOneWay(cmd)
		} else if _, err := fuzzed.conn.Call(t.Context(), cmd); err != nil {
			fuzzed = dial(t, b)
		}
		if a := other.send("Others", 0, "x"); a.Code != remoting.Success {
			t.Fatalf("another client gets %+v", a)
		}
		if done%10 == 0 {
			checkTables(t, other)
		}
	})
}

// dial connects as the administrator. The connection may outlive a test.
func dial(t testing.TB, b *broker.Broker) client {
	conn, err := remoting.Dial(context.Background(), b.Address(), remoting.Options{Credentials: root})
	must(t, err)
	return client{t, conn}
}

// checkTables fails the test if a table that the broker saves, and sends to slaves, cannot be parsed.
func checkTables(t testing.TB, c client) {
	t.Helper()
	_, err := tables.ParseTopics("topics", c.ask(remoting.GetAllTopicConfig, "").Body)
	must(t, err)
	_, err = tables.ParseGroups("groups", c.ask(remoting.GetAllGroupConfig, "").Body)
	must(t, err)
	_, err = tables.ParseOffsets("offsets", c.ask(remoting.GetAllConsumerOffset, "").Body)
	must(t, err)
	_, err = tables.ParseDelayOffsets("delays", c.ask(remoting.GetAllDelayOffset, "").Body)
	must(t, err)
}

// checkStore fails the test if Verify finds corruption.
func checkStore(t testing.TB, dir string) {
	t.Helper()
	s, err := warmlog.Open(dir, warmlog.Options{ReadOnly: true})
	must(t, err)
	defer s.Close()
	v, err := offline.Verify(context.Background(), s, nil, func(d *message.CorruptionError) { t.Error(d) })
	must(t, err)
	if v.Records == 0 {
		t.Error("the store is empty")
	}
}
