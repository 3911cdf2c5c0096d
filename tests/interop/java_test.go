package interop

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// classPath is the variable with the class path of java/src and RocketMQ. ./run sets it.
const classPath = "WARMLOG_INTEROP_CLASSPATH"

// console is a Java process with RocketMQ's clients, tools, name servers and brokers, see java/src/Console.java.
type console struct {
	cmd *exec.Cmd
	in  io.WriteCloser
	dir string        // RocketMQ's home, removed by stop
	end chan struct{} // closed at the end of the output

	mu    sync.Mutex
	last  int                       // guarded by mu
	calls map[string]chan [2]string // state and text of pending answers by number; guarded by mu
}

// shared is the console of all tests, because its start takes seconds.
var shared struct {
	sync.Once
	*console
	err error
}

// java runs a command of the shared console and returns its output.
func java(t testing.TB, words ...string) string {
	t.Helper()
	var text string
	var err error
	c := consoleOf(t)
	waitfor.Return(t, "the Java command "+strings.Join(words, " "), func() { text, err = c.run(words...) })
	must(t, err)
	return text
}

func needJava(t testing.TB) {
	if os.Getenv(classPath) == "" {
		t.Skip("needs Java and Maven: tests/interop/run sets", classPath)
	}
}

func consoleOf(t testing.TB) *console {
	needJava(t)
	shared.Do(func() {
		shared.console, shared.err = newConsole("-Xms256m", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
	})
	must(t, shared.err)
	return shared.console
}

// newConsole starts a Java process with additional JVM options.
func newConsole(settings ...string) (*console, error) {
	home, err := os.MkdirTemp("", "interop")
	if err != nil {
		return nil, err
	}
	args := append(settings,
		"-Duser.home="+home, "-Djava.io.tmpdir="+home, "-XX:-UsePerfData", "-Drocketmq.home.dir="+home, "-Drocketmq.client.localOffsetStoreDir="+home,
		"-Drocketmq.client.logUseSlf4j=true", "-Drmq.logback.configurationFile=java/src/logback.xml",
		"-Drocketmq.client.rebalance.waitInterval=1000", "-Dcom.rocketmq.remoting.client.connect.timeout=60000",
	)
	for _, p := range []string{"java.nio", "sun.nio.ch", "jdk.internal.ref", "jdk.internal.misc", "java.lang"} {
		args = append(args, "--add-opens", "java.base/"+p+"=ALL-UNNAMED")
	}
	c := &console{dir: home, cmd: exec.Command("java", append(args, "Console")...), end: make(chan struct{}), calls: map[string]chan [2]string{}}
	c.cmd.Env = append(os.Environ(), "CLASSPATH="+os.Getenv(classPath))
	c.cmd.Stderr = os.Stderr
	if c.in, err = c.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := c.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := c.cmd.Start(); err != nil {
		return nil, err
	}
	go c.readAnswers(out)
	return c, nil
}

func (c *console) readAnswers(out io.Reader) {
	defer close(c.end)
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 64<<20)
	for lines.Scan() {
		part := strings.Split(lines.Text(), " ")
		if len(part) != 3 {
			fmt.Fprintln(os.Stderr, lines.Text())
			continue
		}
		text, err := base64.StdEncoding.DecodeString(part[2])
		c.mu.Lock()
		if call := c.calls[part[0]]; call != nil && err == nil {
			call <- [2]string{part[1], string(text)}
			delete(c.calls, part[0])
		}
		c.mu.Unlock()
	}
}

func (c *console) run(words ...string) (string, error) {
	answer := make(chan [2]string, 1)
	c.mu.Lock()
	c.last++
	number := strconv.Itoa(c.last)
	c.calls[number] = answer
	_, err := io.WriteString(c.in, number+"\t"+strings.Join(words, "\t")+"\n")
	c.mu.Unlock()
	if err != nil {
		return "", err
	}
	select {
	case a := <-answer:
		if a[0] != "ok" {
			return "", fmt.Errorf("%s: %s", strings.Join(words, " "), a[1])
		}
		return a[1], nil
	case <-c.end:
		return "", fmt.Errorf("%s: the Java process has ended", strings.Join(words, " "))
	}
}

// stop ends the process.
func (c *console) stop() {
	c.in.Close()
	<-c.end
	_ = c.cmd.Wait()
	_ = os.RemoveAll(c.dir)
}

// The features of the Java client, see java/src/Clients.java.
func TestJavaClient(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	names := named(t)
	open(t, names)
	t.Run("all", func(t *testing.T) {
		for _, what := range []string{
			"forms", "autoBatch", "shared", "broadcast", "tags", "sql", "ordered", "retry", "delay", "pull", "timers",
			"transactions", "request",
		} {
			t.Run(what, func(t *testing.T) {
				t.Parallel()
				java(t, what, names)
			})
		}
	})
}

// received returns the number of messages that a reader got, of duplicates, and its longest pause in ms.
func received(t testing.TB, group string) (messages, duplicates, pause int) {
	t.Helper()
	_, err := fmt.Sscan(java(t, "progress", group), &messages, &duplicates, &pause)
	must(t, err)
	return messages, duplicates, pause
}

// counts returns the number of messages that a reader got, and the number of duplicates.
func counts(t testing.TB, group string) string {
	t.Helper()
	messages, duplicates, _ := received(t, group)
	return fmt.Sprint(messages, " ", duplicates)
}

// got returns the number of messages that a reader got.
func got(t testing.TB, group string) int {
	t.Helper()
	messages, _, _ := received(t, group)
	return messages
}

// written returns the number of messages that were accepted from a writer of the Java client, and its longest pause in ms.
func written(t testing.TB, name string) (n, pause int) {
	t.Helper()
	_, err := fmt.Sscan(java(t, "written", name), &n, &pause)
	must(t, err)
	return n, pause
}
