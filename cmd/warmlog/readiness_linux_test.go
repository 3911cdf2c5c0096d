package main

import (
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// awaitReadyz waits until the status and the body of /readyz have a text.
func awaitReadyz(t *testing.T, address, want string) {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	waitfor.Text(t, "/readyz", want, func() string {
		r, err := client.Get("http://" + address + "/readyz")
		if err != nil {
			return err.Error()
		}
		defer func() { _ = r.Body.Close() }()
		body, err := io.ReadAll(r.Body)
		return fmt.Sprintln(r.StatusCode, string(body), err)
	})
}

func TestMasterMayStopWhenItsSlaveAndItsArbiterAreReady(t *testing.T) {
	t.Parallel()
	g := newVotingGroup(t, 1, 2, 0)
	master, slave, arbiter := g.machines[0], g.machines[1], g.machines[2]
	ofSlave, ofArbiter := testport.Address(t), testport.Address(t)
	start(t, append(g.commandLine("arbiter"), "--dir", arbiter.dir, "--voter", arbiter.voter, "--http", ofArbiter)...)
	g.start(slave, "--http", ofSlave)
	awaitReadyz(t, ofArbiter, "503 not ready: ")
	awaitReadyz(t, ofSlave, "503 not ready: this slave follows no master")
	g.start(master, "--init")
	g.send(master)
	awaitReadyz(t, ofArbiter, "200 ok")
	awaitReadyz(t, ofSlave, "200 ok")
	master.stop()
	g.wantMessages(slave)
}
