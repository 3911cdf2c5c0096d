package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestStatusPageFollowsTheVoters(t *testing.T) {
	t.Parallel()
	g := newVotingGroup(t, 1, 2, 0)
	master, slave, arbiter, page := g.machines[0], g.machines[1], g.machines[2], testport.Address(t)
	g.flags = nil // with a shorter lease, the voter of the master does not take the lead
	g.start(master, "--init")
	g.start(slave, "--http", page)
	g.start(arbiter)
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	look := func() string {
		answer, err := client.Get("http://" + page + "/status.json")
		if err != nil {
			return err.Error()
		}
		defer answer.Body.Close()
		var status struct {
			Voters []struct {
				Address, Node         string
				Votes, Leads, Answers bool
			}
		}
		if err := json.NewDecoder(answer.Body).Decode(&status); err != nil {
			return err.Error()
		}
		var voters []string
		for _, v := range status.Voters {
			voters = append(voters, fmt.Sprint(v))
		}
		return fmt.Sprint(voters)
	}
	await := func(arbiterAnswers bool) {
		t.Helper()
		want := []string{
			fmt.Sprintf("{%s broker-1 true true true}", master.voter),
			fmt.Sprintf("{%s broker-2 true false true}", slave.voter),
			fmt.Sprintf("{%s  true false %t}", arbiter.voter, arbiterAnswers),
		}
		slices.Sort(want)
		waitfor.Equal(t, "the voters", fmt.Sprint(want), look)
	}
	await(true)
	arbiter.kill()
	await(false)
}
