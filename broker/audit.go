package broker

import (
	"cmp"
	"fmt"
	"log/slog"
	"strings"

	"github.com/warmlog/warmlog/broker/internal/cluster"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/logqueue"
	"github.com/warmlog/warmlog/internal/broker/accounts"
	"github.com/warmlog/warmlog/internal/broker/config"
	"github.com/warmlog/warmlog/internal/node/groupstate"
	"github.com/warmlog/warmlog/internal/node/purge"
)

// audited has the administrative requests, which the broker logs with their user. They remove or skip messages, or
// replace a setting, which can have the same effect: a topic with fewer queues hides messages.
//
// The work of producers and consumers is not logged, although a recall, a rollback or a commit is final, too. It would
// flood the log.
var audited = map[int32]subject{
	remoting.ResetOffset:            inFields("group", "topic", "queueId", "timestamp", "offset", "isForce"),
	remoting.UpdateConsumerOffset:   offsetOfTool,
	remoting.DeleteTopicInBroker:    inFields("topic"),
	remoting.DeleteGroup:            inFields("groupName", "cleanOffset", "removeOffset"),
	remoting.DeleteExpiredCommitLog: inFields(),
	remoting.ResumeCheckHalfMessage: inFields("topic", "msgId"),
	purge.RequestCode:               trimmedQueues,
	groupstate.GiveUpCode:           abandonedNode,
	groupstate.RemoveNodeCode:       inFields("node"),

	remoting.UpdateAndCreateTopic:     inFields("topic", "readQueueNums", "writeQueueNums", "perm", "attributes"),
	remoting.UpdateAndCreateTopicList: listedTopics,
	remoting.UpdateAndCreateGroup:     changedGroup,
	remoting.UpdateAndCreateGroupList: listedGroups,
	remoting.SetMessageRequestMode:    changedMode,
	remoting.UpdateBrokerConfig:       changedSettings,

	remoting.CreateUser: changedUser,
	remoting.UpdateUser: changedUser,
	remoting.DeleteUser: inFields("username"),
	remoting.CreateACL:  changedEntries,
	remoting.UpdateACL:  changedEntries,
	remoting.DeleteACL:  inFields("subject", "resource"),
}

// A subject returns what a request is about to change, without any secret. changes is false if this request changes
// nothing, as a dry run does. The handler reports a request that is malformed.
type subject func(b *Broker, r *remoting.Request) (about remoting.Fields, changes bool)

// maxAuditedValue limits each text of a client in a line of the log.
const maxAuditedValue = 1000 // characters

// runAudited runs the handler of a request, and logs the request if it is administrative. It also logs a failure,
// because a change that the slaves have not confirmed in time can still take effect.
func (b *Broker) runAudited(r *remoting.Request, t *requestType, answer *remoting.Command) (isLogged bool, _ error) {
	describe := audited[r.Code]
	if describe == nil {
		return false, b.runAndSave(r, t, answer)
	}
	about, changes := describe(b, r)
	if !changes {
		return false, b.runAndSave(r, t, answer)
	}
	if err := logqueue.CheckAudit(b.o.Logger); err != nil {
		return false, protocol.Refuse(remoting.SystemBusy, "nothing was changed: %v", err)
	}
	err := b.runAndSave(r, t, answer)
	line := []slog.Attr{slog.String("request", t.name), slog.String("address", clientAddress(r.Conn()).String())}
	add := func(name, value string) {
		if value != "" {
			line = append(line, slog.String(name, fmt.Sprintf("%.*s", maxAuditedValue, value)))
		}
	}
	if b.o.Users != nil { // otherwise the name in a request proves nothing
		add("user", r.AccessKey())
	}
	add("passedOnFor", cluster.PassedOnFor(r))
	for _, f := range about {
		add(f.Name, f.Value)
	}
	if err != nil {
		add("error", err.Error())
		logqueue.Audit(b.o.Logger).LogAttrs(b.ctx, slog.LevelWarn, "administrative request failed", line...)
		return true, err
	}
	logqueue.Audit(b.o.Logger).LogAttrs(b.ctx, slog.LevelInfo, "administrative request", line...)
	return true, nil
}

// answerAfterLog answers a request once its line is written, so that a crash leaves no confirmed change without one. It
// waits only briefly for a log that is blocked, and in a goroutine, because its caller may hold a slot or a connection.
func (b *Broker) answerAfterLog(ticket remoting.Ticket, answer *remoting.Command, err error) {
	protocol.SetError(answer, err)
	b.runAsync(ticket, func() {
		logqueue.Of(b.o.Logger).Flush()
		_ = ticket.Answer(answer) // fails if the client has left
	})
}

// inFields returns the subject of a request that has it in its header.
func inFields(names ...string) subject {
	return func(_ *Broker, r *remoting.Request) (about remoting.Fields, changes bool) {
		for _, name := range names {
			value, _ := r.Fields.Get(name)
			about.Set(name, value)
		}
		return about, true
	}
}

// decoded returns as much of a JSON body as is valid.
func decoded[T any](body []byte) (v T) {
	_ = protocol.Unmarshal(body, &v)
	return v
}

// offsetOfTool selects the commits with which a tool moves a group, as mqadmin cloneGroupOffset does.
func offsetOfTool(b *Broker, r *remoting.Request) (remoting.Fields, bool) {
	h := protocol.Header{Fields: r.Fields}
	group := h.String("consumerGroup")
	if b.isConsumer(r, group) {
		return nil, false
	}
	isTool := longPollsOf(r.Conn()).isTool.Load()
	if !isTool && !b.offsets.NeedsReset(h.String("topic"), group, h.Int32("queueId"), h.Int64("commitOffset"), false) {
		return nil, false
	}
	return inFields("consumerGroup", "topic", "queueId", "commitOffset")(b, r)
}

func trimmedQueues(_ *Broker, r *remoting.Request) (about remoting.Fields, changes bool) {
	request, err := purge.ParseRequest(r.Body)
	if err != nil {
		return nil, false
	}
	about.Set("topic", request.Topic)
	about.Set("selection", request.Selection())
	return about, !request.DryRun
}

func abandonedNode(_ *Broker, r *remoting.Request) (about remoting.Fields, changes bool) {
	h := protocol.Header{Fields: r.Fields}
	about.Set("node", h.OptionalString("node"))
	return about, h.Bool("force", false)
}

func listedTopics(_ *Broker, r *remoting.Request) (about remoting.Fields, changes bool) {
	var names []string
	for _, topic := range decoded[topicList](r.Body).Topics {
		names = append(names, topic.Name)
	}
	return listOf("topics", names), true
}

func listedGroups(_ *Broker, r *remoting.Request) (about remoting.Fields, changes bool) {
	var names []string
	for _, text := range decoded[groupList](r.Body).Groups {
		names = append(names, decoded[groupName](text).GroupName)
	}
	return listOf("groups", names), true
}

// listOf returns a list with its length, because the line may have only its beginning.
func listOf(name string, items []string) (about remoting.Fields) {
	about.Set("count", fmt.Sprint(len(items)))
	about.Set(name, strings.Join(items, ", "))
	return about
}

func changedGroup(_ *Broker, r *remoting.Request) (about remoting.Fields, changes bool) {
	about.Set("groupName", decoded[groupName](r.Body).GroupName)
	return about, true
}

func changedMode(_ *Broker, r *remoting.Request) (about remoting.Fields, changes bool) {
	m := decoded[requestMode](r.Body)
	about.Set("consumerGroup", m.Group)
	about.Set("topic", m.Topic)
	about.Set("mode", m.Mode)
	return about, true
}

// changedSettings has the keys, and the values that promote a slave or change the number of slaves. Tools send keys
// that this broker does not know, whose values can be secrets.
func changedSettings(_ *Broker, r *remoting.Request) (about remoting.Fields, changes bool) {
	change, _ := config.Parse(r.Body)
	var keys []string
	for _, p := range change {
		keys = append(keys, p.Key)
	}
	about = listOf("keys", keys)
	about.Set("brokerId", change.Get("brokerId"))
	about.Set(inSyncKey, change.Get(inSyncKey))
	return about, true
}

func changedUser(b *Broker, r *remoting.Request) (about remoting.Fields, changes bool) {
	body, _ := b.cluster.BodyOf(r)
	info := decoded[accounts.User](body)
	name, _ := r.Fields.Get("username")
	about.Set("username", name)
	about.Set("userType", info.UserType)
	about.Set("userStatus", info.UserStatus)
	if info.Password != "" {
		about.Set("setsPassword", "true")
	}
	return about, true
}

func changedEntries(_ *Broker, r *remoting.Request) (about remoting.Fields, changes bool) {
	info := decoded[accounts.ACL](r.Body)
	var entries []string
	for _, e := range info.Entries() {
		text := e.Decision + " " + strings.Join(e.Actions, ",") + " on " + e.Resource
		if len(e.SourceIPs) > 0 {
			text += " from " + strings.Join(e.SourceIPs, ",")
		}
		entries = append(entries, text)
	}
	about.Set("username", cmp.Or(userOf(info.Subject), subjectOf(r)))
	return append(about, listOf("entries", entries)...), true
}
