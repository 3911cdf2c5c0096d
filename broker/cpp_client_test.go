package broker_test

import (
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/message"
)

// cppClient writes and signs requests as rocketmq-client-cpp does: see its CommandHeader.cpp and ClientRPCHook.cpp.
type cppClient struct {
	t    *testing.T
	conn net.Conn
}

// call sends a request that must succeed. fields alternates between names and values, whose types are kept.
func (c cppClient) call(code int32, body string, fields ...any) *remoting.Command {
	c.t.Helper()
	values := map[string]any{"AccessKey": root.AccessKey, "OnsChannel": "ALIYUN"}
	for pair := range slices.Chunk(fields, 2) {
		values[pair[0].(string)] = pair[1]
	}
	mac := hmac.New(sha1.New, []byte(root.SecretKey))
	for _, name := range slices.Sorted(maps.Keys(values)) {
		fmt.Fprint(mac, values[name])
	}
	fmt.Fprint(mac, body)
	values["Signature"] = base64.StdEncoding.EncodeToString(mac.Sum(nil))
	header, err := json.Marshal(map[string]any{
		"code": code, "extFields": values, "flag": 0, "language": "CPP", "opaque": 1, "remark": "", "version": 335,
	})
	must(c.t, err)
	header = append(header, '\n')
	frame := binary.BigEndian.AppendUint32(nil, uint32(4+len(header)+len(body)))
	frame = binary.BigEndian.AppendUint32(frame, uint32(len(header)))
	_, err = c.conn.Write(slices.Concat(frame, header, []byte(body)))
	must(c.t, err)
	for {
		if a := c.read(); a.IsAnswer() {
			wantCode(c.t, a, remoting.Success)
			return a
		}
	}
}

// read reads a frame. The client knows only JSON headers.
func (c cppClient) read() *remoting.Command {
	c.t.Helper()
	a, err := brokertest.ReadFrame(c.conn)
	must(c.t, err)
	if a.Encoding != remoting.JSON {
		c.t.Errorf("%+v has a binary header", a)
	}
	return a
}

func TestRequestsOfCppClient(t *testing.T) {
	b := open(t, secured(t, broker.Options{}))
	conn, err := net.Dial("tcp", b.Address())
	must(t, err)
	defer conn.Close()
	must(t, conn.SetDeadline(time.Now().Add(5*time.Minute)))
	c := cppClient{t, conn}

	send := func(body, batch string, props ...string) *remoting.Command {
		return c.call(remoting.SendMessageV2, body, "a", "shop", "b", "Orders", "c", "TBW102", "d", 4, "e", 0, "f", 0,
			"g", "1700000000000", "h", 0, "i", properties(props...), "j", "0", "k", "0", "l", 16, "m", batch)
	}
	send("single", "0", "TAGS", "paid", "UNIQ_KEY", "K")
	send(batchMember("TAGS", "paid")+batchMember("TAGS", "open"), "1") // releases up to 2.2.0
	send(batchMember("TAGS", "paid")+batchMember("TAGS", "open"), "true")
	half := send("half", "0", "TAGS", "paid", "TRAN_MSG", "true", "PGROUP", "shop", "UNIQ_KEY", "H")
	c.call(remoting.EndTransaction, "", "msgId", "H", "transactionId", "", "producerGroup", "shop",
		"tranStateTableOffset", "0", "commitLogOffset", fmt.Sprint(offsetOf(t, half)),
		"commitOrRollback", fmt.Sprint(message.SysFlagCommit), "fromTransactionCheck", "0")

	c.call(remoting.HeartBeat, `{"clientID":"cpp","consumerDataSet":[{"consumeFromWhere":4,"consumeType":1,`+
		`"groupName":"G","messageModel":1,"subscriptionDataSet":[{"subString":"paid","subVersion":"17",`+
		`"topic":"Orders"}]}]}`+"\n")
	connections := string(c.call(remoting.GetConsumerConnectionList, "", "consumerGroup", "G").Body)
	for _, want := range []string{
		`"CONSUME_FROM_FIRST_OFFSET"`, `"CONSUME_PASSIVELY"`, `"CLUSTERING"`, `"subVersion":17`, `"TAG"`, `"CPP"`,
	} {
		if !strings.Contains(connections, want) {
			t.Errorf("%s lacks %s", connections, want)
		}
	}
	locked := c.call(remoting.LockBatch,
		`{"clientId":"cpp","consumerGroup":"G","mqSet":[{"brokerName":"broker-a","queueId":0,"topic":"Orders"}]}`+"\n")
	if !json.Valid(locked.Body) || !strings.Contains(string(locked.Body), "Orders") {
		t.Errorf("the locked queues are %s", locked.Body)
	}

	must(t, b.Store().Dispatch(t.Context()))
	pulled := c.call(remoting.PullMessage, "", "consumerGroup", "G", "topic", "Orders", "queueId", 0,
		"queueOffset", "0", "maxMsgNums", 32, "sysFlag", 0, "commitOffset", "0", "subVersion", "17",
		"suspendTimeoutMillis", "0", "subscription", "")
	if got := bodies(t, pulled.Body); !slices.Equal(got, []string{"single", "", "", "half"}) {
		t.Errorf("the pull has %q", got)
	}
	c.call(remoting.ConsumerSendBack, "", "group", "G", "offset", fmt.Sprint(offsetOfFirst(t, pulled)),
		"delayLevel", -1, "unitMode", "0", "originMsgId", "K", "originTopic", "Orders", "maxReconsumeTimes", 16)
	wantStored(t, b, "%DLQ%G", "single")
	c.call(remoting.UpdateConsumerOffset, "", "consumerGroup", "G", "topic", "Orders", "queueId", 0,
		"commitOffset", "6")
	for _, code := range []int32{remoting.QueryConsumerOffset, remoting.GetMaxOffset} {
		a := c.call(code, "", "consumerGroup", "G", "topic", "Orders", "queueId", 0)
		if got := field(t, a, "offset"); got != 6 {
			t.Errorf("request %d has the offset %d, want 6", code, got)
		}
	}
	c.call(remoting.UnregisterClient, "", "clientID", "cpp", "producerGroup", "", "consumerGroup", "G")
}

func offsetOfFirst(t *testing.T, pulled *remoting.Command) int64 {
	v, err := message.Decode(pulled.Body)
	must(t, err)
	return v.PhysicalOffset()
}
