package interop

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// BenchmarkBroker compares this broker with RocketMQ's. The Java client sends messages of 1 KiB with 256 in
// flight, and pulls batches of 32. Brokers and client are separate processes. ns/op is the time per send,
// including the client.
func BenchmarkBroker(b *testing.B) {
	consoleOf(b) // skips without Java
	client, err := newConsole("-Xms512m", "-Xmx512m")
	must(b, err)
	defer client.stop()
	real, err := newConsole("-Xms1g", "-Xmx1g")
	must(b, err)
	defer real.stop()

	names := [2]string{named(b), named(b)} // of this broker and of RocketMQ's
	ours := newNode(b, names[0])
	ours.start()
	port := ports(b)
	dir := b.TempDir()
	_, err = real.run("broker", "real", "brokerClusterName=DefaultCluster", "brokerName=broker-a", "brokerIP1=127.0.0.1", "namesrvAddr="+names[1],
		fmt.Sprint("listenPort=", port), fmt.Sprint("haListenPort=", port+1), "storePathRootDir="+dir, "storePathCommitLog="+filepath.Join(dir, "commitlog"),
		"mappedFileSizeCommitLog=1073741824", "timerWheelEnable=false", "registerNameServerPeriod=10000",
		"waitTimeMillsInSendQueue=60000") // else it rejects requests on a busy machine
	must(b, err)
	pids := [2]int{ours.running.Process.Pid, real.cmd.Process.Pid}

	time := func(command string, i, n int, more ...string) float64 {
		text, err := client.run(append([]string{command, names[i], "Bench", strconv.Itoa(n)}, more...)...)
		must(b, err)
		ns, err := strconv.ParseFloat(text, 64)
		must(b, err)
		return ns
	}
	n := max(b.N, 20000)
	for i, address := range names {
		waitfor.True(b, "it is registered", func() bool {
			return strings.Contains(string(ask(b, address, remoting.GetBrokerClusterInfo, "").Body), "broker-a")
		})
		time("benchSend", i, n, "1024") // warm up
		time("benchPull", i, 2000)
	}
	var sends, pulls [2][]float64
	var sendRatios, pullRatios []float64
	for range 5 {
		for i := range names {
			sends[i] = append(sends[i], time("benchSend", i, n, "1024"))
			pulls[i] = append(pulls[i], time("benchPull", i, 2000))
		}
		last := len(sends[0]) - 1
		sendRatios = append(sendRatios, sends[0][last]/sends[1][last])
		pullRatios = append(pullRatios, pulls[0][last]/pulls[1][last])
	}
	b.ReportMetric(median(sends[0]), "ns/op")
	b.ReportMetric(median(sends[1]), "real-ns/op")
	b.ReportMetric(median(sendRatios), "send-x-real")
	b.ReportMetric(median(pulls[0]), "pull-ns")
	b.ReportMetric(median(pullRatios), "pull-x-real")
	b.ReportMetric(own(b, pids[0]), "MiB")
	b.ReportMetric(own(b, pids[0])/own(b, pids[1]), "memory-x-real")
}

func median(v []float64) float64 {
	slices.Sort(v)
	return v[len(v)/2]
}

// own returns the anonymous memory of a process in MiB.
func own(b *testing.B, pid int) float64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	must(b, err)
	_, rest, _ := strings.Cut(string(text), "RssAnon:")
	kib, err := strconv.ParseFloat(strings.Fields(rest)[0], 64)
	must(b, err)
	return kib / 1024
}
