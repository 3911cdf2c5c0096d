package broker_test

import (
	"log/slog"
	"regexp"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/logqueue"
	"github.com/warmlog/warmlog/internal/node/groupstate"
	"github.com/warmlog/warmlog/internal/node/purge"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/logtest"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// auditLog is the log of a broker, of which a test reads the administrative requests.
type auditLog struct{ testproc.Log }

func (l *auditLog) logger() *slog.Logger { return logtest.To(l) }

var (
	auditLine    = regexp.MustCompile(`msg="administrative request ?(.*)`)
	auditAddress = regexp.MustCompile(`127\.0\.0\.1:\d+`)
)

// take returns the new lines without their common beginning, and with A for each address.
func (l *auditLog) take() string {
	var lines []string
	for _, match := range auditLine.FindAllStringSubmatch(l.Take(), -1) {
		lines = append(lines, strings.Replace(match[1], `" request=`, " ", 1))
	}
	return auditAddress.ReplaceAllString(strings.TrimSpace(strings.Join(lines, "\n")), "A")
}

func TestAdministrativeRequestsAreLoggedWithTheirUser(t *testing.T) {
	var log auditLog
	b := open(t, secured(t, broker.Options{Logger: log.logger()}))
	admin := login(t, b, "root", "secret")
	admin.send("T", 0, "x")
	const (
		by     = " address=A user=root"
		commit = "consumerGroup G topic T queueId 0 commitOffset 1"
	)
	for _, c := range []struct {
		code               int32
		fields, body, want string
	}{
		{remoting.UpdateAndCreateGroup, "", `{"groupName":"G"}`,
			"UPDATE_AND_CREATE_SUBSCRIPTIONGROUP" + by + " groupName=G"},
		{remoting.UpdateConsumerOffset, commit, "", ""},
		{remoting.GetConsumeStats, "consumerGroup G", "", ""}, // the connection is that of a tool from now on
		{remoting.UpdateConsumerOffset, commit, "",
			"UPDATE_CONSUMER_OFFSET" + by + " consumerGroup=G topic=T queueId=0 commitOffset=1"},
		{remoting.ResetOffset, "group G topic T timestamp 0", "",
			"INVOKE_BROKER_TO_RESET_OFFSET" + by + " group=G topic=T timestamp=0"},
		{remoting.ResetOffset, "group G topic a\nb timestamp 0", "", "failed INVOKE_BROKER_TO_RESET_OFFSET" + by +
			` group=G topic="a\nb" timestamp=0 error="topic[a\nb] not exist"`},
		{remoting.SetMessageRequestMode, "", `{"topic":"T","consumerGroup":"G","mode":"POP"}`,
			"SET_MESSAGE_REQUEST_MODE" + by + " consumerGroup=G topic=T mode=POP"},
		{purge.RequestCode, "", `{"topic":"T","queue":0,"all":true,"dryRun":true}`, ""},
		{purge.RequestCode, "", `{"topic":"T","queue":0,"all":true}`,
			"WARMLOG_TRIM" + by + ` topic=T selection="all messages of queue 0"`},
		{groupstate.RemoveNodeCode, "node n", "", "failed WARMLOG_REMOVE_NODE" + by + " node=n error=…"},
		{groupstate.GiveUpCode, "node n", "", ""},
		{groupstate.GiveUpCode, "node n force true", "", "failed WARMLOG_GIVE_UP" + by + " node=n error=…"},
		{remoting.UpdateAndCreateTopic, "topic T readQueueNums 1 writeQueueNums 1 perm 6", "",
			"UPDATE_AND_CREATE_TOPIC" + by + " topic=T readQueueNums=1 writeQueueNums=1 perm=6"},
		{remoting.UpdateAndCreateTopicList, "", `{"topicConfigList":[{"topicName":"T"},{"topicName":"U"}]}`,
			"UPDATE_AND_CREATE_TOPIC_LIST" + by + ` count=2 topics="T, U"`},
		{remoting.UpdateAndCreateGroupList, "", `{"groupConfigList":[{"groupName":"H"}]}`,
			"UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST" + by + " count=1 groups=H"},
		{remoting.DeleteGroup, "groupName G cleanOffset true", "",
			"DELETE_SUBSCRIPTIONGROUP" + by + " groupName=G cleanOffset=true"},
		{remoting.DeleteTopicInBroker, "topic T", "", "DELETE_TOPIC_IN_BROKER" + by + " topic=T"},
		{remoting.DeleteExpiredCommitLog, "", "", "DELETE_EXPIRED_COMMITLOG" + by},
		{remoting.UpdateBrokerConfig, "", "fileReservedTime=1",
			"UPDATE_BROKER_CONFIG" + by + " count=1 keys=fileReservedTime"},
		{remoting.CreateUser, "username U", `{"password":"hidden","userType":"Super"}`,
			"AUTH_CREATE_USER" + by + " username=U userType=Super setsPassword=true"},
		{remoting.CreateACL, "subject User:other",
			`{"subject":"User:U","policies":[{"entries":[{"resource":"*","actions":["Pub"],"decision":"Deny"}]}]}`,
			"AUTH_CREATE_ACL" + by + ` username=U count=1 entries="Deny Pub on *"`},
		{remoting.DeleteACL, "subject User:U", "", "AUTH_DELETE_ACL" + by + " subject=User:U"},
		{remoting.DeleteUser, "username U", "", "AUTH_DELETE_USER" + by + " username=U"},
	} {
		request := command(c.code)
		for words := strings.Split(c.fields, " "); len(words) > 1; words = words[2:] {
			request.Fields.Set(words[0], words[1])
		}
		request.Body = []byte(c.body)
		_, err := admin.conn.Call(t.Context(), request)
		must(t, err)
		got := log.take()
		start, isOpen := strings.CutSuffix(c.want, "…")
		if got != c.want && (!isOpen || !strings.HasPrefix(got, start)) {
			t.Errorf("request %d %s%s:\n got %s\nwant %s", c.code, c.fields, c.body, got, c.want)
		}
	}
}

func TestLogHasNoUnprovenUserAndNoLongText(t *testing.T) {
	var log auditLog
	c := login(t, open(t, broker.Options{Logger: log.logger()}), "root", "any password")
	c.ask(remoting.DeleteTopicInBroker, "", "topic", strings.Repeat("x", 10_000))
	if got := log.take(); !strings.Contains(got, "address=A topic=xxx") || len(got) > 3000 {
		t.Errorf("the line has %d bytes: %.200s", len(got), got)
	}
}

func TestMasterLogsTheUserForWhomASlaveAsks(t *testing.T) {
	var log auditLog
	g := &group{t: t}
	o := secured(t, g.options(t.TempDir(), 0))
	o.Logger = log.logger()
	master, slave := open(t, o), open(t, secured(t, g.options(t.TempDir(), 1)))
	g.lead(master)
	addUser(t, master, "ops", "Allow Delete Topic:T")
	ops := login(t, slave, "ops", "secret")
	waitfor.Equal(t, "the code of the deletion", remoting.Success, func() int32 {
		return ops.ask(remoting.DeleteTopicInBroker, "", "topic", "T").Code
	})
	if got := log.take(); !strings.HasSuffix(got, `user=root passedOnFor="ops at A" topic=T`) {
		t.Error(got)
	}
}

func TestStuckLogStopsNoRequestAndLosesNoAuditLine(t *testing.T) {
	log := logtest.NewStuck()
	defer log.Resume()
	b := open(t, broker.Options{Logger: log.Logger})
	c := connect(t, b)
	if a := c.ask(remoting.UpdateAndCreateGroup, `{"groupName":"first"}`); a.Code != remoting.Success {
		t.Fatal(a.Remark)
	}
	parts.Of(b.Store()).LogLines.Wrap(log.Logger).Info(strings.Repeat("x", 4<<20)) // the queue is full
	if a := c.ask(remoting.UpdateAndCreateGroup, `{"groupName":"second"}`); a.Code != remoting.Success {
		t.Fatal(a.Remark)
	}
	logqueue.Audit(parts.Of(b.Store()).LogLines.Wrap(log.Logger)).Info(strings.Repeat("x", 4<<20))
	if a := c.ask(remoting.UpdateAndCreateGroup, `{"groupName":"third"}`); a.Code != remoting.SystemBusy {
		t.Errorf("a request without room for its line has the code %d", a.Code)
	}
	if a := c.send("T", 0, "x"); a.Code != remoting.Success {
		t.Fatal(a.Remark)
	}
	log.Resume()
	waitfor.Text(t, "the log", "groupName=second", log.String)
}
