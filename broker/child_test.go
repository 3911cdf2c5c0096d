package broker_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// brokerVariable has the options of a broker in a child process, as JSON.
const brokerVariable = "WARMLOG_TEST_BROKER"

// TestServe runs a broker in a child process until it is killed. It writes the addresses for clients and for slaves to
// a pipe.
func TestServe(t *testing.T) {
	var o broker.Options
	if json.Unmarshal([]byte(os.Getenv(brokerVariable)), &o) != nil {
		t.Skip("skipped by design: runs only as the child process of another test")
	}
	b := begin(t, o)
	fmt.Fprintln(os.NewFile(3, "pipe"), b.Address(), b.Node().Address())
	select {}
}

// killable opens a broker in a child process, which can be killed. It uses only some of the options.
func killable(t testing.TB, o broker.Options) (address, ha string, kill func()) {
	t.Helper()
	text, err := json.Marshal(struct {
		Dir         string
		DelayLevels any
	}{o.Dir, o.DelayLevels})
	must(t, err)
	cmd := exec.Command(os.Args[0], "-test.run=^TestServe$")
	cmd.Env = append(os.Environ(), brokerVariable+"="+string(text))
	r, w, err := os.Pipe()
	must(t, err)
	defer r.Close()
	cmd.ExtraFiles = []*os.File{w}
	kill = testproc.Start(t, cmd).Kill
	w.Close()
	var line string
	waitfor.Return(t, "the addresses of the child", func() { line, err = bufio.NewReader(r).ReadString('\n') })
	must(t, err)
	_, err = fmt.Sscan(line, &address, &ha)
	must(t, err)
	return address, ha, kill
}
