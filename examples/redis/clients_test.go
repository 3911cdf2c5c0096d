package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// run returns the output of a program.
func run(t testing.TB, input string, command ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdin = strings.NewReader(input)
	output, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", command[0], err, output)
	}
	return string(output)
}

// tool returns the command line of one of Redis' tools for a server.
func tool(t testing.TB, program, address string, arguments ...string) []string {
	needs(t, program)
	return append([]string{program, "-h", "127.0.0.1", "-p", portOf(address)}, arguments...)
}

func TestRedisCLI(t *testing.T) {
	t.Parallel()
	address := alone(t)
	added := strings.TrimSpace(run(t, "", tool(t, "redis-cli", address, "XADD", "s", "*", "item", "book")...))
	for _, protocol := range []string{"2", "3"} {
		script := "XGROUP CREATE s g 0\nXREADGROUP GROUP g ann STREAMS s >\n"
		script += "XACK s g " + added + "\nXGROUP DESTROY s g\n"
		got := strings.Fields(run(t, script, tool(t, "redis-cli", address, "-"+protocol)...))
		if want := "[OK s " + added + " item book 1 1]"; fmt.Sprint(got) != want {
			t.Errorf("RESP%s: %s, want %s", protocol, got, want)
		}
	}
	many := strings.Repeat(string(encode([]string{"XADD", "s", "*", "n", "1"})), 5000)
	got := run(t, many, tool(t, "redis-cli", address, "--pipe")...)
	if !strings.Contains(got, "errors: 0, replies: 5000") {
		t.Error(got)
	}
}

func TestRedisBenchmark(t *testing.T) {
	t.Parallel()
	address := alone(t)
	got := run(t, "", tool(t, "redis-benchmark", address, "-q", "-n", "1000", "XADD", "s", "*", "n", "1")...)
	if strings.Contains(got, "WARN") || strings.Contains(got, "ERR") {
		t.Error(got)
	}
	dial(t, address).want(":1000", "XLEN s")
}

func TestGoRedis(t *testing.T) {
	t.Parallel()
	address, ctx := alone(t), t.Context()
	for _, protocol := range []int{2, 3} {
		r := redis.NewClient(&redis.Options{Addr: address, Protocol: protocol, ClientName: "t", ReadTimeout: patience})
		defer r.Close()
		want := func(command redis.Cmder, result string) {
			t.Helper()
			if got := command.String(); command.Err() != nil || !strings.HasSuffix(got, ": "+result) {
				t.Fatalf("RESP%d: %q, want %q", protocol, got, result)
			}
		}
		const key = "k\xff"
		want(r.XGroupCreateMkStream(ctx, key, "g", "$"), "OK")
		pipeline := r.Pipeline()
		add := &redis.XAddArgs{Stream: key, MaxLen: 1000, Approx: true, Values: []string{"f\x00", "\r\n"}}
		first, second := pipeline.XAdd(ctx, add), pipeline.XAdd(ctx, add)
		_, err := pipeline.Exec(ctx)
		ok(t, err)
		a, b := first.Val(), second.Val()
		want(r.XLen(ctx, key), "2")
		ranged := r.XRangeN(ctx, key, "-", "+", 1).Val()
		read := r.XRead(ctx, &redis.XReadArgs{Streams: []string{key, a}}).Val()
		take := &redis.XReadGroupArgs{Group: "g", Consumer: "ann", Streams: []string{key, ">"}}
		taken := r.XReadGroup(ctx, take).Val()
		if ranged[0].Values["f\x00"] != "\r\n" || read[0].Messages[0].ID != b || len(taken[0].Messages) != 2 {
			t.Errorf("RESP%d: %v, %v, %v", protocol, ranged, read, taken)
		}
		want(r.XAck(ctx, key, "g", a), "1")
		claim := &redis.XAutoClaimArgs{Stream: key, Group: "g", Consumer: "bob", Start: "0"}
		claimed, cursor := r.XAutoClaim(ctx, claim).Val()
		summary := r.XPending(ctx, key, "g").Val()
		list := &redis.XPendingExtArgs{Stream: key, Group: "g", Start: "-", End: "+", Count: 9}
		rows := r.XPendingExt(ctx, list).Val()
		if claimed[0].ID != b || cursor != "0-0" || summary.Consumers["bob"] != 1 || rows[0].RetryCount != 2 {
			t.Errorf("RESP%d: %v, %v, %v, %v", protocol, claimed, cursor, summary, rows)
		}
		err = r.XRead(ctx, &redis.XReadArgs{Streams: []string{key, "$"}, Block: time.Millisecond}).Err()
		if !errors.Is(err, redis.Nil) {
			t.Errorf("RESP%d: a timeout is %v", protocol, err)
		}
		want(r.XTrimMaxLen(ctx, key, 1), "1")
		want(r.XGroupDestroy(ctx, key, "g"), "1")
		want(r.Del(ctx, key), "1")
	}
}

// These are the calls with which watermill-redisstream takes over from a dead consumer, and then deletes it.
func TestGoRedisRecoversTheEntriesOfADeadConsumer(t *testing.T) {
	t.Parallel()
	address, ctx := alone(t), t.Context()
	for _, protocol := range []int{2, 3} {
		r := redis.NewClient(&redis.Options{Addr: address, Protocol: protocol, ReadTimeout: patience})
		defer r.Close()
		key := fmt.Sprint("s", protocol)
		ok(t, r.XGroupCreateMkStream(ctx, key, "g", "0").Err())
		added := r.XAdd(ctx, &redis.XAddArgs{Stream: key, Values: []string{"n", "1"}}).Val()
		ok(t, r.XReadGroup(ctx, &redis.XReadGroupArgs{Group: "g", Consumer: "dead", Streams: []string{key, ">"}}).Err())
		const idle = 5 * time.Millisecond
		list := &redis.XPendingExtArgs{Stream: key, Group: "g", Idle: idle, Start: "0", End: "+", Count: 100}
		await(t, "an idle entry", func() bool { return len(must(r.XPendingExt(ctx, list).Result())) == 1 })
		claim := &redis.XClaimArgs{Stream: key, Group: "g", Consumer: "heir", MinIdle: idle, Messages: []string{added}}
		claimed, consumers := r.XClaim(ctx, claim).Val(), r.XInfoConsumers(ctx, key, "g").Val()
		if claimed[0].Values["n"] != "1" || consumers[0].Pending != 0 || consumers[0].Idle < idle {
			t.Errorf("RESP%d: %v, %v", protocol, claimed, consumers)
		}
		ok(t, r.XGroupDelConsumer(ctx, key, "g", consumers[0].Name).Err())
		groups, stream := r.XInfoGroups(ctx, key).Val(), r.XInfoStream(ctx, key).Val()
		if groups[0].Consumers != 1 || groups[0].Pending != 1 || stream.LastEntry.ID != added {
			t.Errorf("RESP%d: %v, %v", protocol, groups, stream)
		}
	}
}

func TestRedisPy(t *testing.T) {
	t.Parallel()
	for _, python := range []string{"/usr/bin/python3", "python3"} {
		if exec.Command(python, "-c", "import redis").Run() == nil {
			run(t, "", python, "testdata/client.py", portOf(alone(t)))
			return
		}
	}
	t.Skip("needs Python with redis-py: Debian's package is python3-redis")
}
