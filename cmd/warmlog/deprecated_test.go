package main

import (
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/internal/testing/testport"
)

// warningJSON is a line of the log with --json.
type warningJSON struct {
	Time, Level, Msg string
}

func TestDeprecatedMasterFlagsWarnAndLeaveTheOutputIntact(t *testing.T) {
	t.Parallel()
	master := startMaster(t, t.TempDir(), "--json", "--acks", "1", "--ack-timeout", "1h",
		"--degrade", "--show-confirmed", "--member-wait", "1s", "--overrule")
	master.reports("too few slaves") // with --degrade it would accept messages
	stderr := strings.SplitAfterN(master.err.String(), "\n", 5)
	warnings := lines[warningJSON](t, strings.Join(stderr[:4], ""))
	for i, want := range [][2]string{
		{"--degrade", "--acks"}, {"--member-wait", "--replica"},
		{"--overrule", "--accept-loss"}, {"--show-confirmed", "--acks"},
	} {
		msg := warnings[i].Msg
		if !strings.HasPrefix(msg, want[0]+" is deprecated") || !strings.Contains(msg, want[1]) {
			t.Errorf("%q, want %s and its replacement %s", msg, want[0], want[1])
		}
	}
	slave := startSlave(t, t.TempDir(), master)
	master.append(`{"body":"one"}`) // the next line of the output is the acknowledgement
	slave.has(int64(master.acks[0].Size))
	slave.stop()
	master.stop()
}

func TestDeprecatedMasterFlagsDoNotStartWithoutAReplica(t *testing.T) {
	t.Parallel()
	closing := testport.Listen(t)
	defer closing.Close()
	go func() {
		for {
			conn, err := closing.Accept()
			if err != nil {
				return
			}
			conn.Close()
		}
	}()
	master := startMaster(t, t.TempDir(), "--replica", closing.Addr().String(), "--overrule", "--member-wait", "1ns")
	master.reports("the log is empty; it waits for")
	master.kill()
}

func TestDeprecatedDemoFlagsWarnAndRunTheDemo(t *testing.T) {
	t.Parallel()
	out, errOut, code := tool(t, "demo", "--json", "--dir", t.TempDir(), "--messages", "100", "--memory", "20000",
		"--cgroup", "256MiB", "--phase", "1s")
	if code != exitGood || lines[demoJSON](t, out)[0].Messages != 100 {
		t.Fatalf("exit %d: %s%s", code, out, errOut)
	}
	if w := lines[warningJSON](t, errOut); len(w) != 2 || !strings.Contains(w[0].Msg, "--memory") {
		t.Errorf("warnings: %s", errOut)
	}
}

func TestDeprecatedFailoverFlagsSetTheLoad(t *testing.T) {
	long.Slow(t)
	t.Setenv(asTool, "1") // for the brokers
	t.Setenv("TMPDIR", tempdir.OnDisk(t))
	const rate = 1000
	began := time.Now()
	out, errOut, code := tool(t, "demo", "failover", "--json", "--phase", "20ms", "--memory", "3MiB", "--rate", "1000")
	most := rate * time.Since(began).Seconds()
	if code != exitGood || !strings.Contains(out, "3 MiB behind") || len(lines[warningJSON](t, errOut)) != 2 {
		t.Fatalf("exit %d: %s%s", code, out, errOut)
	}
	all := strings.SplitAfter(strings.TrimSpace(out), "\n")
	r := lines[failoverJSON](t, all[len(all)-1])[0]
	if least := int64(3 << 20 / (2 * failoverBody)); r.Sent < least || float64(r.Sent) > most || r.Lost != 0 {
		t.Errorf("%+v, want %d to %.0f messages", r, least, most)
	}
}

func TestDeprecatedFlagsAreHiddenAndCheckTheirValues(t *testing.T) {
	t.Parallel()
	for command, values := range map[string][]string{
		"master":        {"--degrade=x", "--member-wait=1", "--overrule=x", "--show-confirmed=x"},
		"demo":          {"--phase=1"},
		"demo failover": {"--memory=2MB", "--memory=0", "--memory=9999999GiB", "--rate=99", "--rate=x"},
	} {
		args := strings.Fields(command)
		help := good(t, append(args, "--help")...)
		for _, value := range values {
			flag, _, _ := strings.Cut(value, "=")
			_, errOut, code := tool(t, append(args, value)...)
			if code != exitMisuse || !strings.Contains(errOut, "invalid argument") || !strings.Contains(errOut, flag) {
				t.Errorf("%s %s: exit %d, %s", command, value, code, errOut)
			}
			if strings.Contains(help, flag) {
				t.Errorf("the help of %s has %s", command, flag)
			}
		}
	}
}

func TestDeprecatedMasterFlagsRefuseWhatTheirReleaseRefused(t *testing.T) {
	t.Parallel()
	for flag, want := range map[string]string{
		"--degrade": "require --acks", "--show-confirmed": "require --acks", "--member-wait=0s": "must be positive",
	} {
		p := start(t, "master", "--dir", t.TempDir(), "--ha", "127.0.0.1:0", flag)
		p.reports(want)
		p.exit(exitMisuse)
	}
}
