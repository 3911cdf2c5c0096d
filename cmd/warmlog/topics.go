package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/broker/typed"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/node"
)

// The permissions of a topic. Source: PermName.
const (
	permWrite = 2
	permRead  = 4
)

// accessNames has the words for the combinations of permRead and permWrite.
var accessNames = map[int32]string{
	permRead | permWrite: "read-write", permRead: "read-only", permWrite: "write-only", 0: "none",
}

// topicTarget is the part of a target that the commands for topics need.
type topicTarget interface {
	// describeTopics returns the topics by name. all includes those that a broker has for itself.
	describeTopics(all bool) (map[string]topicInfo, error)
	// describeTopic fails for an unknown topic with a refusal that has the code TopicNotExist.
	describeTopic(name string) (topicInfo, error)
	// setTopic gives a topic the settings of the flags. It creates the topic if old is nil.
	setTopic(name string, old *topicInfo, f *topicFlags) error
	// deleteTopic succeeds for an unknown topic, too.
	deleteTopic(name string) error
}

// topicInfo describes a topic of a broker or a node. A limit of 0 is none.
type topicInfo struct {
	tables.Topic
	maxAge                time.Duration
	maxMessages, maxBytes int64 // of each queue; only a node has them
}

func (a *app) topics() *cobra.Command {
	cmd := a.listTopics("topics")
	cmd.Short = "List, create, change and delete the topics of a running broker or node"
	cmd.Long = `topics works with the topics of one broker group. Without a subcommand it lists them. If
several groups of brokers have a topic, run the command for each of them.

With --node it works with the topics of embedded nodes. Those have no --access, and their
queues can only grow.`
	cmd.AddCommand(a.listTopics("list"), a.createTopic(), a.changeTopic(), a.deleteTopic())
	return cmd
}

func (a *app) listTopics(name string) *cobra.Command {
	var f targetFlags
	var all bool
	cmd := &cobra.Command{
		Use:   name + " (--broker | --node) HOST:PORT",
		Short: "List the topics",
		Long: `list prints each topic with its queues, its access, and its retention if it has one of its
own. With access control the user needs List on Topic:*.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.useTarget(cmd, &f, func(c target) error {
				topics, err := c.describeTopics(all)
				if err != nil {
					return err
				}
				a.noteSlave(c)
				return a.printTopics(topics)
			})
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "include the topics that the broker has for itself")
	f.require(cmd)
	return cmd
}

// topicJSON is a topic as the commands print it.
type topicJSON struct {
	Topic       string            `json:"topic"`
	ReadQueues  int32             `json:"readQueues"`
	WriteQueues int32             `json:"writeQueues"`
	Access      string            `json:"access"`
	Hours       int64             `json:"retentionHours,omitempty"`
	Attributes  map[string]string `json:"attributes,omitempty"`
	// Only a node has the following limits. MaxAge is "forever", or an age that is no number of whole hours.
	MaxAge      string `json:"maxAge,omitempty"`
	MaxMessages int64  `json:"maxMessages,omitempty"`
	MaxBytes    int64  `json:"maxBytes,omitempty"`
}

func (t *topicInfo) row(name string) topicJSON {
	row := topicJSON{
		Topic: name, ReadQueues: t.ReadQueues, WriteQueues: t.WriteQueues, Attributes: t.Attributes,
		Access: accessNames[t.Perm&(permRead|permWrite)], MaxMessages: t.maxMessages, MaxBytes: t.maxBytes,
	}
	switch {
	case t.maxAge == node.Forever:
		row.MaxAge = "forever"
	case t.maxAge%time.Hour != 0:
		row.MaxAge = t.maxAge.String()
	default:
		row.Hours = int64(t.maxAge / time.Hour)
	}
	return row
}

// retention returns the limits for the table.
func (t *topicJSON) retention() string {
	var limits []string
	if t.Hours > 0 || t.MaxAge != "" {
		limits = append(limits, cmp.Or(t.MaxAge, fmt.Sprint(t.Hours, "h")))
	}
	if t.MaxMessages > 0 {
		limits = append(limits, fmt.Sprint(t.MaxMessages, " messages a queue"))
	}
	if t.MaxBytes > 0 {
		limits = append(limits, size(t.MaxBytes)+" a queue")
	}
	return cmp.Or(strings.Join(limits, ", "), "-")
}

func (a *app) printTopics(topics map[string]topicInfo) error {
	var rows []topicJSON
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		t := topics[name]
		rows = append(rows, t.row(name))
	}
	return printTable(a, "topic\tqueues\taccess\tretention", rows, func(t topicJSON) []string {
		queues := fmt.Sprint(t.ReadQueues)
		if t.WriteQueues != t.ReadQueues {
			queues = fmt.Sprintf("%d to read, %d to write", t.ReadQueues, t.WriteQueues)
		}
		return []string{t.Topic, queues, t.Access, t.retention()}
	})
}

// topicFlags are the settings of a topic.
type topicFlags struct {
	queues    int32
	access    string
	retention time.Duration
	target    targetFlags

	changed func(flag string) bool
	perm    int32 // set by check
}

// register adds the flags, with defaults for the first two.
func (f *topicFlags) register(cmd *cobra.Command, queues int32, access string) {
	flags := cmd.Flags()
	flags.Int32Var(&f.queues, "queues", queues, "`number` of queues")
	flags.StringVar(&f.access, "access", access, "what the routes allow: read-write, read-only, write-only or none")
	flags.Var(typed.Duration(&f.retention, 0), "retention",
		"how long the topic keeps messages, in whole hours; 0 for the --retention of the broker")
	f.changed = flags.Changed
	f.target.require(cmd)
}

func (f *topicFlags) check() error {
	switch {
	case f.changed("access") && f.changed(nodeFlag):
		return errors.New("--access requires --broker: the topics of a node allow reads and writes")
	case f.changed("queues") && f.queues < 1:
		return errors.New("--queues must be positive")
	case f.retention < 0 || f.retention%time.Hour != 0:
		return errors.New("--retention must be a number of whole hours, as in 12h or 30d")
	case f.access == "" && !f.changed("access"):
		return nil
	}
	for perm, name := range accessNames {
		if name == f.access {
			f.perm = perm
			return nil
		}
	}
	return fmt.Errorf("--access must be read-write, read-only, write-only or none, not %.50q", f.access)
}

func (a *app) createTopic() *cobra.Command {
	var f topicFlags
	cmd := &cobra.Command{
		Use:   "create TOPIC (--broker | --node) HOST:PORT",
		Short: "Create a topic",
		Long: `create creates a topic at a master. It is safe to repeat: if the topic exists, it fails only
if that has other settings than the given flags. With access control the user needs Create
and Get on the topic.

A node refuses messages beyond the --queues of a topic, and node.QueueOf needs 64. Without that
flag, the topic of a node gets each queue with its first message.`,
		Example: `  warmlog topics create orders --broker 127.0.0.1:10911 --queues 16 --retention 30d`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := f.check(); err != nil {
				return misuse{err}
			}
			return a.useGroup(cmd, &f.target, func(c target) error { return a.runCreateTopic(c, args[0], &f) })
		},
	}
	f.register(cmd, 8, accessNames[permRead|permWrite])
	return cmd
}

// runCreateTopic looks the topic up first, because the request to a broker would replace an existing one.
func (a *app) runCreateTopic(c target, name string, f *topicFlags) error {
	switch old, err := c.describeTopic(name); {
	case isRefusal(err, remoting.TopicNotExist):
		return a.setTopic(c, name, nil, f)
	case err != nil:
		return err
	case !f.matches(&old):
		return fmt.Errorf("topic %s exists with other settings; to change them, run 'warmlog topics change'", name)
	default:
		return a.setTopic(c, name, &old, f)
	}
}

// matches reports whether a topic has the settings of the flags that were given.
func (f *topicFlags) matches(t *topicInfo) bool {
	hasQueues := t.ReadQueues == f.queues && t.WriteQueues == f.queues
	hasAccess := t.Perm&(permRead|permWrite) == f.perm
	hasRetention := t.maxAge == f.retention
	if hours, exists := t.Attributes[ageAttribute]; exists { // RocketMQ has it without ageMember
		hasRetention = f.retention > 0 && hours == f.hours()
	}
	holds := func(flag string, isSame bool) bool { return isSame || !f.changed(flag) }
	return holds("queues", hasQueues) && holds("access", hasAccess) && holds("retention", hasRetention)
}

// setTopic creates or changes a topic, and prints it.
func (a *app) setTopic(c target, name string, old *topicInfo, f *topicFlags) error {
	if err := c.setTopic(name, old, f); err != nil {
		return err
	}
	stored, err := c.describeTopic(name)
	if err != nil {
		return err
	}
	return a.printTopics(map[string]topicInfo{name: stored})
}

func (a *app) changeTopic() *cobra.Command {
	var f topicFlags
	var force bool
	cmd := &cobra.Command{
		Use:   "change TOPIC (--broker | --node) HOST:PORT",
		Short: "Change the queues, access or retention of a topic",
		Long: `change changes the given settings of a topic at a master, and keeps its other ones. Fewer
queues need --force, because consumers no longer see the messages of the removed queues. With
access control the user needs Create and Get on the topic.`,
		Example: `  warmlog topics change orders --broker 127.0.0.1:10911 --queues 32`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !slices.ContainsFunc([]string{"queues", "access", "retention"}, f.changed) {
				return misuse{errors.New("one of --queues, --access and --retention is required")}
			}
			if err := f.check(); err != nil {
				return misuse{err}
			}
			return a.useGroup(cmd, &f.target, func(c target) error {
				old, err := c.describeTopic(args[0])
				if err != nil {
					return err
				}
				isFewer := f.changed("queues") && f.queues < old.ReadQueues
				if isFewer && !force && !f.changed(nodeFlag) { // a node refuses that in any case
					return fmt.Errorf("topic %s has %d queues, and consumers would miss the messages in those from "+
						"%d on; to accept that, set --force", args[0], old.ReadQueues, f.queues)
				}
				return a.setTopic(c, args[0], &old, &f)
			})
		},
	}
	f.register(cmd, 0, "")
	cmd.Flags().BoolVar(&force, "force", false, "accept fewer queues than the topic has")
	return cmd
}

func (a *app) deleteTopic() *cobra.Command {
	var f targetFlags
	cmd := &cobra.Command{
		Use:   "delete TOPIC (--broker | --node) HOST:PORT",
		Short: "Delete a topic with its messages",
		Long: `delete deletes a topic at a master, with its messages, the messages that wait for it, and the
offsets in it. Stop its producers first, because a message can create the topic again. To
keep the topic and remove its messages, use trim.

With access control the user needs Delete on the topic. With Get, too, the command fails for
a topic that does not exist.

` + deletionOnFullDiskHelp,
		Example: `  warmlog topics delete orders --broker 127.0.0.1:10911`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := refuseTable(args[0]); err != nil { // the deletion would drop the table
				return err
			}
			return a.useGroup(cmd, &f, func(c target) error {
				_, err := c.describeTopic(args[0])
				if err := deleteFound(err, func() error { return c.deleteTopic(args[0]) }); err != nil {
					return err
				}
				return a.printDeleted("topic", args[0])
			})
		},
	}
	f.require(cmd)
	return cmd
}

// deleteFound deletes a topic or group, given the error of a search for it. It reports an unknown one only after the
// deletion, because an earlier command may have removed the entry, and have failed before the messages or offsets.
func deleteFound(search error, remove func() error) error {
	switch {
	case search == nil, isRefusal(search, remoting.NoPermission):
		return remove()
	case isRefusal(search, remoting.TopicNotExist), isRefusal(search, remoting.SubscriptionGroupNotExist):
		return errors.Join(search, remove())
	}
	return search
}

// deletionOnFullDiskHelp is a part of the help of the commands that delete a topic or a group.
const deletionOnFullDiskHelp = `On a full disk the deletion can take effect, and still report that a file cannot be
saved. Repeat it once retention has freed space. The master can also refuse it because a slave
with --keep-unread is full. That slave then stops keeping the messages that the deletion would
free, so repeat the deletion a little later.`
