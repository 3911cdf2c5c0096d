package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/tidwall/redcon"

	"github.com/warmlog/warmlog/node"
)

// patience limits each wait. It is generous, because the machine may be overloaded.
const patience = 2 * time.Minute

// asServer is the environment variable that makes the test binary run main.
const asServer = "WARMLOG_REDIS_SERVER"

func TestMain(m *testing.M) {
	if os.Getenv(asServer) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

func ok(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func await(t testing.TB, what string, isTrue func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !isTrue(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("waited in vain for %s", what)
		}
	}
}

func needs(t testing.TB, program string) {
	if _, err := exec.LookPath(program); err != nil {
		t.Skipf("needs %s in PATH: %v", program, err)
	}
}

// reserve returns a loopback address for a server that may restart. On Linux, a socket that is bound but does not
// listen keeps other processes from getting its port by chance.
func reserve(t testing.TB) string {
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	ok(t, err)
	syscall.CloseOnExec(socket)
	ok(t, syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	ok(t, syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	bound, err := syscall.Getsockname(socket)
	ok(t, err)
	if runtime.GOOS == "linux" {
		t.Cleanup(func() { ok(t, syscall.Close(socket)) })
	} else {
		ok(t, syscall.Close(socket))
	}
	return fmt.Sprint("127.0.0.1:", bound.(*syscall.SockaddrInet4).Port)
}

func portOf(address string) string { return address[strings.LastIndex(address, ":")+1:] }

// embed runs a server in this process, until stop is called or the test ends.
func embed(t testing.TB, dir string, o node.Options) (address string, stop func()) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	ok(t, err)
	o.Logger = slog.New(slog.DiscardHandler)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- serve(ctx, listener, dir, 1<<30, o) }()
	stop = sync.OnceFunc(func() {
		cancel()
		ok(t, <-ended)
	})
	t.Cleanup(stop)
	address = listener.Addr().String()
	first := dial(t, address)
	defer first.Close()
	first.want("+PONG", "PING")
	return address, stop
}

// alone runs a server without a slave in this process.
func alone(t testing.TB) string {
	address, _ := embed(t, t.TempDir(), node.Options{})
	return address
}

// process is a server with a process of its own.
type process struct {
	t       testing.TB
	address string
	command []string
	running *exec.Cmd
}

func newProcess(t testing.TB, flags ...string) *process {
	self, err := os.Executable()
	ok(t, err)
	p := &process{t: t, address: reserve(t)}
	p.command = append([]string{self, "-dir", t.TempDir(), "-listen", p.address}, flags...)
	return p
}

// newRedis returns Redis itself.
func newRedis(t testing.TB, flags ...string) *process {
	needs(t, "redis-server")
	p := &process{t: t, address: reserve(t)}
	p.command = []string{"redis-server", "--bind", "127.0.0.1", "--port", portOf(p.address), "--dir", t.TempDir()}
	p.command = append(append(p.command, "--save", ""), flags...)
	return p
}

// start returns when the server answers.
func (p *process) start() *process {
	output, err := os.Create(filepath.Join(p.t.TempDir(), "output"))
	ok(p.t, err)
	defer output.Close()
	p.running = exec.Command(p.command[0], p.command[1:]...)
	p.running.Env, p.running.Stdout, p.running.Stderr = append(os.Environ(), asServer+"=1"), output, output
	ok(p.t, p.running.Start())
	p.t.Cleanup(func() {
		if p.kill(); p.t.Failed() {
			text, _ := os.ReadFile(output.Name())
			p.t.Logf("the output of %s:\n%s", p.address, text)
		}
	})
	await(p.t, "the start of "+p.address, func() bool {
		c, err := connect(p.t, p.address)
		if err != nil {
			return false
		}
		defer c.Close()
		answer, _ := c.call("PING")
		return answer.text == "PONG"
	})
	return p
}

// kill sends SIGKILL, unless the process has ended.
func (p *process) kill() {
	_ = p.running.Process.Kill()
	_ = p.running.Wait()
}

func (i id) String() string { return fmt.Sprint(i.ms, "-", i.seq) }

// value is a reply. Its kind is its first byte, or N for the missing array and n for the missing string of RESP2.
type value struct {
	kind  byte
	text  string
	items []value
}

func (v value) String() string {
	if v.kind == '*' || v.kind == '%' {
		return fmt.Sprintf("%c%v", v.kind, v.items)
	}
	return string(v.kind) + v.text
}

// code returns the first word of an error, or "".
func (v value) code() string {
	if v.kind != '-' {
		return ""
	}
	return strings.Fields(v.text)[0]
}

// entries returns the entries of the first stream in a reply of XREAD or XREADGROUP.
func (v value) entries() []value {
	if len(v.items) == 0 {
		return nil
	}
	return v.items[0].items[1].items
}

// connection is a client that shows the replies as they are.
type connection struct {
	net.Conn
	t      testing.TB
	reader *bufio.Reader
}

func connect(t testing.TB, address string) (*connection, error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	return &connection{conn, t, bufio.NewReaderSize(conn, 64<<10)}, conn.SetDeadline(time.Now().Add(patience))
}

func dial(t testing.TB, address string) *connection {
	c, err := connect(t, address)
	ok(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func encode(commands ...[]string) (b []byte) {
	for _, words := range commands {
		b = redcon.AppendArray(b, len(words))
		for _, word := range words {
			b = redcon.AppendBulkString(b, word)
		}
	}
	return b
}

func (c *connection) receive() (v value, err error) {
	line, err := c.reader.ReadString('\n')
	if err != nil {
		return v, err
	}
	v = value{kind: line[0], text: strings.TrimSuffix(line[1:], "\r\n")}
	n, _ := strconv.Atoi(v.text)
	switch {
	case line == "*-1\r\n":
		return value{kind: 'N'}, nil
	case line == "$-1\r\n":
		return value{kind: 'n'}, nil
	case v.kind == '$':
		text := make([]byte, n+2)
		_, err = io.ReadFull(c.reader, text)
		v.text = string(text[:n])
	case v.kind == '%':
		n *= 2
		fallthrough
	case v.kind == '*':
		v.items = make([]value, n)
		for i := 0; i < n && err == nil; i++ {
			v.items[i], err = c.receive()
		}
	}
	return v, err
}

func (c *connection) call(words ...string) (value, error) {
	if _, err := c.Write(encode(words)); err != nil {
		return value{}, err
	}
	return c.receive()
}

// send sends a pipeline of commands, whose words are separated by spaces.
func (c *connection) send(commands ...string) {
	c.t.Helper()
	var b []byte
	for _, command := range commands {
		b = append(b, encode(strings.Fields(command))...)
	}
	_, err := c.Write(b)
	ok(c.t, err)
}

func (c *connection) next() value {
	c.t.Helper()
	v, err := c.receive()
	ok(c.t, err)
	return v
}

// do returns the reply to a command, and ends the test if that is an error.
func (c *connection) do(command string) value {
	c.t.Helper()
	c.send(command)
	v := c.next()
	if v.kind == '-' {
		c.t.Fatalf("%.100s: %s", command, v)
	}
	return v
}

// expect compares the beginning of the next reply.
func (c *connection) expect(want string) {
	c.t.Helper()
	if got := c.next().String(); !strings.HasPrefix(got, want) {
		c.t.Fatalf("the reply is %.300q, want %q", got, want)
	}
}

func (c *connection) want(want, command string) {
	c.t.Helper()
	c.send(command)
	c.expect(want)
}

// eventually repeats a command until it succeeds.
func (c *connection) eventually(command string) (v value) {
	c.t.Helper()
	await(c.t, "the success of "+command, func() bool {
		c.send(command)
		v = c.next()
		return v.kind != '-'
	})
	return v
}

// fill adds entries with one field of a size, in pipelines.
func (c *connection) fill(key string, entries, size int) {
	c.t.Helper()
	one := encode([]string{"XADD", key, "*", "f", strings.Repeat("x", size)})
	for ; entries > 0; entries -= 100 {
		_, err := io.WriteString(c, strings.Repeat(string(one), min(entries, 100)))
		ok(c.t, err)
		for range min(entries, 100) {
			c.expect("$")
		}
	}
}
