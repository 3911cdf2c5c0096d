package broker

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/broker/config"
	"github.com/warmlog/warmlog/internal/broker/wiring"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/routing"
	"github.com/warmlog/warmlog/schedule"
)

// Options configure a broker. A field with the zero value has its default.
//
// The request UPDATE_BROKER_CONFIG can change some of them. The store keeps such a change until the option gets another
// value: see docs/reference/settings.md.
type Options struct {
	Dir     string // directory of the store; created if it is missing
	Cluster string // default: DefaultCluster
	Name    string // shared by a master and its slaves; default: the host name
	ID      int64  // 0: the master
	Listen  string // address for clients, default 127.0.0.1:10911; the port two below it is used, too
	// Address is the address that clients get from the name servers, as HOST:PORT. The default is derived from Listen;
	// if that has no host, it is the first address of the machine that is not a loopback. Port 0 is that of Listen.
	Address string

	HA       string               // address for other brokers, default 127.0.0.1:10912
	Master   func() string        // of a slave: the HA address of its master; nil: from the name servers
	Protocol replication.Protocol // of the connection to the master
	// Acks is the number of slaves that must have a message before it is acknowledged, and before consumers see it. 0
	// selects the default of [replication.Options], and replication.NoAcks waits for none.
	Acks int
	// HAAddress is the address that other brokers get for HA, as HOST:PORT. The default is derived from HA.
	HAAddress string
	// Replicas are the addresses of the other brokers' HA ports. See [replication.Options] for them and for AcceptLoss.
	Replicas   []string
	AcceptLoss bool
	// Lease elects the master. Each broker then has an ID above 0, and the master is reached with the id 0. Init is for
	// the first master of a new cluster, which waits for all its Replicas: see [replication.Options].
	Lease replication.Lease
	Init  bool
	// DeadAfter is how long another broker may be silent, or a slave of the in-sync set behind, before this broker
	// continues without it; 0: 5 s. See [replication.Options]. A slave that is frozen leaves the routes after three
	// times as long, but not before 4 s. Clients notice that when they next ask for their routes, within 30 s.
	DeadAfter time.Duration

	// Security protects the connections between brokers, and is required if other machines can reach HA. A broker with
	// Users, but without a secret or client certificates, exchanges its log only with brokers that have the same
	// administrator.
	Security replication.Security
	// TrustedNetwork lets the broker serve other machines and other accounts without Users. Users that it has
	// stay in force. The option also sets Security.TrustedNetwork, which opens the whole log to each client of HA.
	TrustedNetwork bool
	// Users enables access control: see [acl.Load]. Signatures are verified before Wrap gets a request, and permissions
	// after it. The broker signs its own requests as the administrator. nil: each client may do everything. Unless
	// TrustedNetwork is set, Listen must then be a loopback address, and on Linux the broker serves only the account of
	// its process, and root.
	Users *acl.Table
	// RevealPasswords gives the password of a user to a super user that asks for it over TLS. RocketMQ's proxy needs
	// that to verify its clients. Lists of users have no passwords, and only the administrator gets its own.
	RevealPasswords bool
	// AllowUnsigned serves a store that has RocketMQ's users to all clients. Otherwise Open refuses such a store unless
	// Users is set. It does not take the place of TrustedNetwork.
	AllowUnsigned bool
	// AbandonState takes over a store of RocketMQ although it has state that this broker cannot continue, such as
	// progress in RocksDB. Otherwise Open refuses it, and lists that state. No file of that state is deleted.
	AbandonState bool

	NameServers []string // HOST:PORT each

	// MaxTable limits each of the tables that clients can extend, in bytes: topics, groups and progress as JSON, and
	// the memory of connected clients and of queue locks. All topics together may have one queue for each 16 bytes. 0:
	// 8 MiB, enough for about 30,000 topics, 13,000 producers or 42,000 queue locks. RocketMQ's slaves accept up to
	// 16 MiB.
	MaxTable int
	// MaxUnacked limits the popped messages of one group in one queue that are not acknowledged. At the limit, pops
	// get only those. Each takes about 100 bytes of memory. 0: 1,000,000.
	MaxUnacked int
	// Remoting has the limits and the certificate for clients. The broker sets Handler, Closed and Logger. MaxMemory
	// must be at least four times the largest body plus 1 MiB, or such a message can cost its producer the connection.
	// Open only warns of a lower value, whereas warmlog serve raises it.
	//
	// The default of MaxMemory is at most a quarter of the memory that the process may use, and that of MaxConns one
	// connection for each 128 KiB of it. Garbage comes on top, so a program in a container should also set GOMEMLIMIT
	// or call debug.SetMemoryLimit. warmlog serve uses 60 % of the container's memory for that.
	Remoting remoting.Options

	// Wrap returns the handler of all requests, for permissions and request codes of your own. The handler answers a
	// request or passes it to next, and must not block. To decide later, pass the result of Request.Keep to next, on any
	// goroutine. Conn.Value belongs to the broker. A send that is forwarded to the master passes Wrap only at the
	// broker that the client is connected to.
	Wrap func(next func(*remoting.Request)) func(*remoting.Request)
	// Accept is called with each message of a producer, after its topic was found or created. An error refuses the
	// message, or its whole batch, with the error's text: as "service not available" for warmlog.ErrBusy, else as
	// "message illegal". Accept may replace Body, Flag and Properties. The body is as it was sent, maybe compressed.
	// Accept is called at the master, concurrently, and must neither block nor keep the message. It also gets
	// duplicates, because the store finds them afterwards, by the property UNIQ_KEY and the body that Accept leaves. A
	// retry is stored again if Accept gives it another body than the first time.
	Accept func(*message.Message) error

	NoSlaveRead bool          // consumers never read from slaves
	Rules       routing.Rules // decide whether consumers read from the master or a slave
	Zone        string        // consumers in the same zone prefer this slave; RocketMQ's clients set ROCKETMQ_ZONE

	// DefaultQueues limits the queues of topics that are created by their first message. 0: the stored value, and 8 in
	// a new store.
	DefaultQueues int32
	// NoAutoTopics refuses messages for missing topics, instead of creating these.
	NoAutoTopics bool
	// NoAutoGroups refuses consumers of missing groups, instead of creating these.
	NoAutoGroups bool
	// NoProducers and NoConsumers remove a permission from all routes, as RocketMQ's brokerPermission does. Pulls and
	// pops are then refused. Messages are refused only for ordered topics, so that producers can leave without errors.
	NoProducers, NoConsumers bool
	// NoSQLFilters refuses subscriptions in SQL92, which make the broker read every record: see package sql92.
	NoSQLFilters bool
	// PopByDefault tells push consumers to pop, if they ask for their queues and their group has no mode for the topic.
	// Each also pops the queues of PopShare other members; 0 or less: of all.
	PopByDefault bool
	PopShare     int32

	// DelayLevels are the delays of the levels 1, 2 and so on. Higher levels have the last one. A change also affects
	// waiting messages. Default: RocketMQ's 18 levels, from 1 s to 2 h.
	DelayLevels []time.Duration
	// Schedule configures the scheduler. The broker sets Levels and Logger.
	Schedule schedule.Options
	// Transactions configures the checks of open transactions.
	Transactions TransactionOptions

	// Store configures the store. The broker sets Role, StoreHost, DelayLevels, PauseRetention and Logger, and
	// Retention.Readers if it is nil. It resumes retention itself. The default of Limits.MemoryMessages is 1024, so
	// that a consumer gets as many messages as it requests. The other Limits are RocketMQ's for requests of any size.
	Store warmlog.Options
	// Logger receives messages for the operator in the background: see warmlog.Options.Logger. The lines of
	// administrative requests are not dropped while the broker runs. Those requests are refused instead, once 4 MiB of
	// their lines wait. nil: logs are discarded.
	Logger *slog.Logger

	// Given is for a program that reads the options from flags or a file, as warmlog serve does. It has the names of
	// the flags of that command which the operator has set. The store drops a change by UPDATE_BROKER_CONFIG when its
	// setting is newly given, even with the default value.
	Given []string
	// AsWritten has the settings whose options differ from the operator's text, by the same names, with their values in
	// that text. The store keeps a change by UPDATE_BROKER_CONFIG while that text stays the same.
	AsWritten map[string]string

	saveInterval time.Duration // set by tests
	holdTime     time.Duration // set by tests

	wired
}

// wired hides what the command serve adds to the options.
type wired = wiring.Access

const (
	saveInterval = 5 * time.Second
)

func (o Options) withDefaults() (Options, error) {
	var faults []error
	if o.Name == "" {
		var err error
		if o.Name, err = os.Hostname(); err != nil {
			faults = append(faults, fmt.Errorf("no broker name: %w", err))
		}
	}
	o.Cluster = cmp.Or(o.Cluster, "DefaultCluster")
	o.Listen = cmp.Or(o.Listen, config.Defaults().Listen)
	o.HA = cmp.Or(o.HA, config.Defaults().HA)
	o.Security.TrustedNetwork = o.Security.TrustedNetwork || o.TrustedNetwork
	if o.Dir == "" {
		faults = append(faults, errors.New("no directory"))
	}
	if o.ID < 0 {
		faults = append(faults, fmt.Errorf("broker id %d is negative", o.ID))
	}
	if o.ID == 0 && o.Lease != nil {
		faults = append(faults, errors.New("with a lease each broker needs an id above 0"))
	}
	if o.DefaultQueues < 0 {
		faults = append(faults, fmt.Errorf("DefaultQueues %d is negative", o.DefaultQueues))
	}
	o.Store.DelayLevels = o.DelayLevels // the store validates them
	if len(o.DelayLevels) == 0 {
		o.DelayLevels = message.DelayLevels()
	}
	if o.MaxTable < 0 {
		faults = append(faults, fmt.Errorf("MaxTable %d is negative", o.MaxTable))
	}
	if o.MaxUnacked < 0 {
		faults = append(faults, fmt.Errorf("MaxUnacked %d is negative", o.MaxUnacked))
	}
	o.MaxUnacked = cmp.Or(o.MaxUnacked, config.Defaults().MaxUnacked)
	o.Store.Limits.MemoryMessages = cmp.Or(o.Store.Limits.MemoryMessages, maxPullMessages)
	o.Remoting.MaxFrame = cmp.Or(o.Remoting.MaxFrame, 16<<20)
	fitting := config.Defaults()
	fitting.MaxBody = cmp.Or(o.Store.MaxBody, fitting.MaxBody)
	fitting.FitTo(config.MemoryLimit(), func(string) bool { return false })
	o.Remoting.MaxMemory = cmp.Or(o.Remoting.MaxMemory, fitting.MaxMemory)
	o.Remoting.MaxConns = cmp.Or(o.Remoting.MaxConns, fitting.MaxConns)
	o.DeadAfter = cmp.Or(o.DeadAfter, 5*time.Second)
	o.MaxTable = cmp.Or(o.MaxTable, 8<<20)
	o.holdTime = cmp.Or(o.holdTime, holdTime)
	o.saveInterval = cmp.Or(o.saveInterval, saveInterval)
	return o, errors.Join(faults...)
}
