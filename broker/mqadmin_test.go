package broker

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/internal/naming"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/manualtest"
)

// Reasons why a subcommand does not work, in Markdown.
const (
	noContainer    = "each process is one broker"
	noStaticTopics = "there are no static topics"
	noController   = "there is no controller: `warmlog cluster` shows epochs and the in-sync set of " +
		"[replication](../replication.md)"
	noColdReads    = "reads of backlogs have [their own rules](../page-cache.md)"
	noRocksDB      = "no state is in RocksDB"
	noNameSettings = "the name service has no settings"
)

// subcommands has the subcommands of mqadmin 5.3.3 that send requests, with the codes of those. Source: MQAdminStartup,
// DefaultMQAdminExtImpl, MQClientAPIImpl.
var subcommands = []struct {
	name   string
	codes  []int32
	reason string // why one of the requests is not supported
}{
	{"addBroker", []int32{902}, noContainer},
	{"addWritePerm", []int32{327}, ""},
	{"allocateMQ", []int32{105}, ""},
	{"brokerConsumeStats", []int32{317}, ""},
	{"brokerStatus", []int32{28, 106}, ""},
	{"checkMsgSendRT", []int32{105, 310}, ""},
	{"checkRocksdbCqWriteProgress", []int32{106, 354}, noRocksDB},
	{"cleanBrokerMetadata", []int32{1005, 1011}, noController},
	{"cleanExpiredCQ", []int32{106, 306}, ""},
	{"cleanUnusedTopic", []int32{106, 316}, ""},
	{"cloneGroupOffset", []int32{15, 105, 203, 208}, ""},
	{"clusterList", []int32{28, 106}, ""},
	{"clusterRT", []int32{105, 106, 310}, ""},
	{"consumeMessage", []int32{11, 29, 30, 31, 105}, ""},
	{"consumerConnection", []int32{105, 203}, ""},
	{"consumerProgress", []int32{105, 203, 206, 208, 307}, ""},
	{"consumerStatus", []int32{105, 203, 307}, ""},
	{"copyAcl", []int32{3006, 3007, 3009, 3010}, ""},
	{"copyUser", []int32{3001, 3002, 3004, 3005}, ""},
	{"createAcl", []int32{106, 3006}, ""},
	{"createUser", []int32{106, 3001}, ""},
	{"deleteAcl", []int32{106, 3008}, ""},
	{"deleteExpiredCommitLog", []int32{106, 329}, ""},
	{"deleteKvConfig", []int32{102}, ""},
	{"deleteSubGroup", []int32{102, 106, 207, 215, 216}, ""},
	{"deleteTopic", []int32{106, 215, 216}, ""},
	{"deleteUser", []int32{106, 3003}, ""},
	{"electMaster", []int32{1002, 1005}, noController},
	{"exportConfigs", []int32{26, 106}, ""},
	{"exportMetadata", []int32{21, 106, 201, 305}, ""},
	{"exportMetrics", []int32{21, 26, 28, 105, 106, 201, 203, 305, 315}, ""},
	{"exportPopRecord", []int32{26, 106, 200056}, noRocksDB},
	{"getAcl", []int32{106, 3009}, ""},
	{"getBrokerConfig", []int32{26, 106}, ""},
	{"getBrokerEpoch", []int32{106, 1007}, noController},
	{"getColdDataFlowCtrInfo", []int32{106, 2003}, noColdReads},
	{"getConsumerConfig", []int32{106, 201}, ""},
	{"getControllerConfig", []int32{1010}, noController},
	{"getControllerMetaData", []int32{1005}, noController},
	{"getNamesrvConfig", []int32{319}, ""},
	{"getSyncStateSet", []int32{106, 1005, 1006}, noController},
	{"getUser", []int32{106, 3004}, ""},
	{"haStatus", []int32{106, 907}, ""},
	{"listAcl", []int32{106, 3010}, ""},
	{"listUser", []int32{106, 3005}, ""},
	{"printMsg", []int32{11, 29, 30, 31, 105}, ""},
	{"printMsgByQueue", []int32{11, 29, 30, 31, 105}, ""},
	{"producer", []int32{328}, ""},
	{"producerConnection", []int32{105, 204}, ""},
	{"queryCq", []int32{105, 321}, ""},
	{"queryMsgById", []int32{12, 33, 105, 106, 203, 208, 300, 307, 309}, ""},
	{"queryMsgByKey", []int32{12, 33, 105}, ""},
	{"queryMsgByOffset", []int32{11, 105}, ""},
	{"queryMsgByUniqueKey", []int32{12, 33, 105, 106, 203, 208, 300, 307, 309}, ""},
	{"queryMsgTraceById", []int32{12, 33, 105}, ""},
	{"remappingStaticTopic", []int32{105, 106, 351, 513}, noStaticTopics},
	{"removeBroker", []int32{903}, noContainer},
	{"removeColdDataFlowCtrGroupConfig", []int32{106, 2002}, noColdReads},
	{"resetMasterFlushOffset", []int32{908}, noController},
	{"resetOffsetByTime", []int32{15, 29, 105, 222}, ""},
	{"rocksDBConfigToJson", []int32{106, 355}, noRocksDB},
	{"sendMessage", []int32{105, 310}, ""},
	{"sendMsgStatus", []int32{105, 310}, ""},
	{"setCommitLogReadAheadMode", []int32{106, 2004}, noColdReads},
	{"setConsumeMode", []int32{106, 401}, ""},
	{"skipAccumulatedMessage", []int32{15, 29, 30, 105, 202, 208, 222}, ""},
	{"startMonitoring", []int32{11, 34, 105, 203, 206, 208, 307}, ""},
	{"statsAll", []int32{105, 203, 206, 208, 300, 315}, ""},
	{"topicClusterList", []int32{105, 106}, ""},
	{"topicList", []int32{105, 106, 206, 300}, ""},
	{"topicRoute", []int32{105}, ""},
	{"topicStatus", []int32{105, 202}, ""},
	{"updateAcl", []int32{106, 3007}, ""},
	{"updateBrokerConfig", []int32{25, 106}, ""},
	{"updateColdDataFlowCtrGroupConfig", []int32{106, 2001}, noColdReads},
	{"updateControllerConfig", []int32{1009}, noController},
	{"updateKvConfig", []int32{100}, ""},
	{"updateNamesrvConfig", []int32{318}, noNameSettings},
	{"updateOrderConf", []int32{100, 101, 102}, ""},
	{"updateStaticTopic", []int32{106, 351, 513}, noStaticTopics},
	{"updateSubGroup", []int32{106, 200}, ""},
	{"updateSubGroupList", []int32{106, 225}, ""},
	{"updateTopic", []int32{17, 100, 101, 106}, ""},
	{"updateTopicList", []int32{18, 106}, ""},
	{"updateTopicPerm", []int32{17, 105, 106}, ""},
	{"updateUser", []int32{106, 3002}, ""},
	{"wipeWritePerm", []int32{205}, ""},
}

// differences has the subcommands that work with a difference. Their names are separated by spaces.
var differences = []struct{ names, text string }{
	{
		"cleanExpiredCQ cleanUnusedTopic",
		"They have nothing to do.",
	},
	{
		"cloneGroupOffset",
		"If the group was moved by a reset, a fail-over or a deletion, and no consumer has followed yet, the new " +
			"offset acts as a reset.",
	},
	{
		"consumerProgress",
		"It does not count trimmed or expired messages. A group whose offset is below the first message of a queue " +
			"is shown at that message.",
	},
	{
		"deleteExpiredCommitLog",
		"It applies the retention that is in effect.",
	},
	{
		"deleteSubGroup deleteTopic",
		"They need a master, and as many slaves as a message does. Until the slaves have confirmed a deletion, sends " +
			"to the topic and pops get \"service not available\".",
	},
	{
		"getUser copyUser listUser",
		"Lists have no passwords. `getUser` and `copyUser -u` get one only [with `--reveal-passwords` and " +
			"TLS](../broker/access.md#rocketmqs-proxy). Otherwise `copyUser` needs the user to exist at the target.",
	},
	{
		"haStatus",
		"It shows 0 for rates and for `MasterFlushOffset`.",
	},
	{
		"queryMsgById",
		"With `-s true` it stores the message again, also with `--deduplicate`. Within that window, the copy gets " +
			"`reconsumeTimes` 1.",
	},
	{
		"resetOffsetByTime",
		"With `-f false` it only moves a group back, as in RocketMQ 4.9.",
	},
	{
		"updateBrokerConfig",
		"It changes [some settings](settings.md#changes-at-run-time). It also promotes a slave, with `-k brokerId -v " +
			"0` or `-v 0,force`. `-k in-sync -v 0,until-in-sync` lowers the number of slaves that a message waits " +
			"for, until enough are in sync again.",
	},
	{
		"updateOrderConf",
		"Routes always have the list of an [ordered topic](../broker/scaling.md#ordered-messages), as with " +
			"`orderMessageEnable=true`. Deleting the topic does not delete the list. Name services do not exchange " +
			"it, so give `mqadmin` all of them.",
	},
	{
		"updateSubGroupList updateTopicList",
		"They change all elements or none, and take up to 1 MiB.",
	},
	{
		"wipeWritePerm",
		"It lasts until `addWritePerm`, or until the master restarts, changes or reconnects to the name service. At " +
			"RocketMQ's name servers, any change of a topic ends it too.",
	},
}

// The manual lists the subcommands that send a request which neither the broker nor the name service handles.
func TestListOfRequestsIsCurrentForMqadmin(t *testing.T) {
	part := manualtest.Part{Page: requestsPage, Source: "broker/mqadmin_test.go", Command: requestsCommand}
	part.Check(t, listSubcommands(t)+listDifferences(), *updateRequests)
}

// listSubcommands returns the subcommands that do not work as a table in Markdown, with one row for each reason.
func listSubcommands(t *testing.T) string {
	isHandled := handledRequests(t)
	var reasons []string
	names, missing := map[string][]string{}, map[string][]int32{}
	working := 0
	for _, c := range subcommands {
		codes := slices.DeleteFunc(slices.Clone(c.codes), isHandled)
		if works := len(codes) == 0; works != (c.reason == "") {
			t.Errorf("%s lacks the requests %v, and has the reason %q", c.name, codes, c.reason)
		} else if works {
			working++
			continue
		}
		if !slices.Contains(reasons, c.reason) {
			reasons = append(reasons, c.reason)
		}
		names[c.reason], missing[c.reason] = append(names[c.reason], c.name), append(missing[c.reason], codes...)
	}
	var table strings.Builder
	fmt.Fprintf(&table, "\nOf the %d subcommands of `mqadmin` 5.3.3 that send requests, %d work. These do not:\n\n",
		len(subcommands), working)
	table.WriteString("| subcommands | missing requests | reason |\n| --- | --- | --- |\n")
	for _, reason := range reasons {
		codes := strings.Trim(fmt.Sprint(slices.Compact(slices.Sorted(slices.Values(missing[reason])))), "[]")
		fmt.Fprintf(&table, "| `%s` | %s | %s |\n",
			strings.Join(names[reason], "`, `"), strings.ReplaceAll(codes, " ", ", "), reason)
	}
	return table.String() + "\n"
}

// listDifferences returns differences as a table in Markdown.
func listDifferences() string {
	var table strings.Builder
	table.WriteString("These work with a difference:\n\n| subcommands | difference |\n| --- | --- |\n")
	for _, d := range differences {
		fmt.Fprintf(&table, "| `%s` | %s |\n", strings.ReplaceAll(d.names, " ", "`, `"), d.text)
	}
	return table.String() + "\n"
}

// handledRequests returns a function that reports whether the broker or the name service handles a request.
func handledRequests(t *testing.T) func(code int32) bool {
	conn := brokertest.Dial(t, brokertest.Serve(t, naming.NewServer(remoting.Options{})))
	return func(code int32) bool {
		if requestsByCode[code] != nil {
			return code != remoting.UpdateStaticTopic // its handler refuses it
		}
		answer := brokertest.Ask(t, conn, &remoting.Command{Code: code})
		return answer.Code != remoting.NotSupported
	}
}
