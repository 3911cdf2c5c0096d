package interop

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// The consumer groups of the topic Orders.
const (
	runningGroup = "billing"
	pausingGroup = "audit" // is stopped while a broker group is added, and when the drain begins
	poppingGroup = "shipping"
)

var consumerGroups = []string{runningGroup, pausingGroup, poppingGroup}

// scaling follows docs/broker/scaling.md, with the clients of java/src/Load.java.
type scaling struct {
	*page
	clients string // their name, unique in the Java process
}

// With the commands of the page, each consumer group gets each acknowledged message.
func TestGroupsAreAddedAndRemovedUnderLoad(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	followScaling(t, 500*time.Millisecond)
}

// BenchmarkScaling is that test with the default intervals of the clients.
func BenchmarkScaling(b *testing.B) {
	consoleOf(b)
	for b.Loop() {
		followScaling(b, 0)
	}
}

// followScaling runs the page. Clients refresh their routes in an interval; 0: their default.
func followScaling(t testing.TB, refresh time.Duration) {
	p := openPage(t, "../../docs/broker/scaling.md", "--disk-limits=0", "--segment-size=1m", "--delay-levels=1s",
		"--transaction-timeout=300ms", "--transaction-check-interval=300ms", "--transaction-check-max=1000",
		"--threshold=1k") // a few messages are a backlog that a new consumer group skips
	s := &scaling{p, fmt.Sprint("scaling", time.Now().UnixNano())}
	s.startTwoGroups()
	s.startClients(refresh)
	s.addGroup()
	s.removeGroup()
	s.awaitMessages("broker-b")
	s.awaitMessages("broker-c")
	s.load("finish")
	for _, group := range consumerGroups {
		waitfor.Equal(s, "the messages that "+group+" lacks", "", func() string { return s.load("missing", group) })
	}
	s.checkAllHaveRun()
	s.Logf("acknowledged and received: %d, %d and %d messages of the three groups",
		s.acknowledged("broker-a"), s.acknowledged("broker-b"), s.acknowledged("broker-c"))
}

func (s *scaling) load(words ...string) string {
	s.Helper()
	return java(s, append([]string{"load", s.clients}, words...)...)
}

func (s *scaling) acknowledged(brokerName string) int {
	n, err := strconv.Atoi(s.load("acknowledged", brokerName))
	must(s, err)
	return n
}

// awaitMessages waits until a broker group has acknowledged further messages, many more than the threshold.
func (s *scaling) awaitMessages(brokerName string) {
	s.Helper()
	count := func() int { return s.acknowledged(brokerName) }
	waitfor.AtLeast(s, "the messages of "+brokerName, count()+30, count)
}

func (s *scaling) awaitTargets(topic, want string) {
	s.Helper()
	waitfor.Equal(s, "the producer's brokers for "+topic, want, func() string { return s.load("targets", topic) })
}

func (s *scaling) startTwoGroups() {
	s.run("export")
	s.run("warmlog nameservice")
	s.run("--broker-name broker-a")
	waitfor.Equal(s, "the listed brokers", 4, func() int {
		return len(localAddress.FindAllString(s.command("mqadmin clusterList"), -1))
	})
	s.run("updateSubGroup -c")
	s.run("-o true")

	// The page leaves these to the operator.
	s.command("mqadmin updateSubGroup -c DefaultCluster -g " + poppingGroup)
	s.command("mqadmin setConsumeMode -c DefaultCluster -t Orders -m POP -g " + poppingGroup)
	for _, master := range []string{"127.0.0.1:10911", "127.0.0.1:10931"} {
		s.command("mqadmin createUser -u shop -p PASSWORD -b " + master)
		s.command("mqadmin createAcl -s User:shop -r Topic:*,Group:* -a Pub,Sub -d Allow -b " + master)
	}
}

func (s *scaling) startClients(refresh time.Duration) {
	s.load("open", "shop", "PASSWORD", s.variables["NAMESRV_ADDR"], fmt.Sprint(refresh.Milliseconds()))
	s.Cleanup(func() { s.load("close") })
	for _, group := range consumerGroups {
		s.load("consume", group, fmt.Sprint(group == poppingGroup))
	}
	// A new consumer group starts at the last offset, so it must have found all queues before the first message.
	for _, group := range consumerGroups {
		waitfor.Equal(s, "the queues of "+group, 8, func() int { return s.queuesWithProgress(group) })
	}
	s.load("produce")
	s.awaitTargets("Orders", "broker-a broker-b")
	waitfor.Equal(s, "the answer to a poisonous message", "SEND_OK", func() string {
		return s.load("poison", "broker-a")
	})
}

// queuesWithProgress returns the number of queues of Orders in which a consumer group has an offset.
func (s *scaling) queuesWithProgress(group string) (n int) {
	o := remoting.Options{Credentials: remoting.Credentials{AccessKey: adminName, SecretKey: adminPassword}}
	for _, master := range []string{"127.0.0.1:10911", "127.0.0.1:10931"} {
		for queue := range 4 {
			request := brokertest.Committed(group, "Orders", queue, "setZeroIfNotFound", false)
			if brokertest.AskAt(s, s.address(master), o, request).Code == remoting.Success {
				n++
			}
		}
	}
	return n
}

func (s *scaling) addGroup() {
	s.load("pause", pausingGroup)
	s.run("--broker-name broker-c")
	s.run("createUser")
	s.run("-p 4")
	for _, group := range consumerGroups {
		s.run("warmlog reset", runningGroup, group)
	}
	s.run("setConsumeMode")
	s.run("-p 6")
	s.awaitMessages("broker-c")

	s.run("-p 6", "Orders", "Payments")
	s.awaitTargets("Payments", "broker-a broker-b")
}

func (s *scaling) removeGroup() {
	seen := map[string]bool{}
	waitfor.State(s, "each kind of work in the output", func() (map[string]bool, bool) {
		_, left := s.workLeft()
		for _, kind := range left {
			seen[kind] = true
		}
		return seen, len(seen) == 4
	})
	s.run("wipeWritePerm")
	s.awaitTargets("Orders", "broker-b broker-c")
	s.awaitTargets("Payments", "broker-a broker-b")
	s.run("updateOrderConf")
	s.awaitTargets("Payments", "broker-b broker-c")

	s.load("consume", pausingGroup, "false")
	lastEnd := ""
	waitfor.State(s, "the end of the drain", func() ([]string, bool) {
		s.load("commit")
		end, left := s.workLeft()
		isQuiet := end == lastEnd
		lastEnd = end
		return left, isQuiet && len(left) == 0
	})
	for _, dir := range []string{"/tmp/warmlog-a1", "/tmp/warmlog-a0"} {
		s.servers[dir].running.Signal(syscall.SIGTERM)
		s.servers[dir].stop()
	}
	s.checkAllIsRead(s.run("warmlog inspect"))
	if letters := s.run("warmlog cat"); !strings.Contains(letters, `"body":"poison"`) {
		s.Errorf("the dead letters are:\n%s", letters)
	}
}

var (
	delayProgress = regexp.MustCompile(`scheduleMessageOffset_\d+ *: (\d+),(\d+)`)
	lagRow        = regexp.MustCompile(`(?m)^\S+ +\S+ +\d+ +[1-9]\d*$`)
	queueRow      = regexp.MustCompile(`(?m)^(Orders|%RETRY%(\w+)) +(\d+) +\d+ +(\d+) `)
)

// checkAllIsRead reads the output of warmlog inspect as the page says.
func (s *scaling) checkAllIsRead(output string) {
	rows := queueRow.FindAllStringSubmatch(output, -1)
	if len(rows) < 4 {
		s.Errorf("queues are missing:\n%s", output)
	}
	for _, row := range rows {
		topic, owner, queue, end := row[1], row[2], row[3], row[4]
		for _, group := range consumerGroups {
			atEnd := regexp.MustCompile(fmt.Sprintf(`(?m)^%s +%s +%s +%s$`, group, topic, queue, end))
			if (owner == "" || owner == group) && !atEnd.MatchString(output) {
				s.Errorf("%s has not read queue %s of %s:\n%s", group, queue, topic, output)
			}
		}
	}
}

// workLeft reads the output of the commands as the table of the page says. It returns the end of the log, and the kinds
// of work that are left.
func (s *scaling) workLeft() (end string, left []string) {
	output := s.run("warmlog lags")
	figure := func(name string) string {
		match := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(name) + ` *: (\d+)`).FindStringSubmatch(output)
		if match == nil {
			s.Fatalf("no line has %s:\n%s", name, output)
		}
		return match[1]
	}
	for _, name := range []string{"limit.timers", "limit.transactions"} {
		if figure(name) != "0" {
			left = append(left, name)
		}
	}
	if lagRow.MatchString(output) {
		left = append(left, "lag")
	}
	for _, level := range delayProgress.FindAllStringSubmatch(output, -1) {
		if level[1] != level[2] {
			left = append(left, "scheduleMessageOffset")
		}
	}
	return figure("commitLogMaxOffset"), left
}
