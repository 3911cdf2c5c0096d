package upgrade_test

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// The last release treats a node as one of an older release if it misses some members in its hello or its documents.
// Each of the first tests here fails without one of them. embedded_test.go covers knowsArchives.

// tap passes the connections of a free address on to another one, and keeps the bytes that come back.
func tap(t *testing.T, to string) (address string, answers *testproc.Log) {
	listener := testport.Listen(t)
	answers = new(testproc.Log)
	pass := func(from net.Conn) {
		defer from.Close()
		conn, err := net.Dial("tcp", to)
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			_, _ = io.Copy(conn, from) // it ends with the process
		}()
		_, _ = io.Copy(io.MultiWriter(answers, from), conn)
	}
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go pass(conn)
		}
	}()
	return listener.Addr().String(), answers
}

// Only a slave with adopts in its hello gets the tombstones before the welcome, so that it can correct its own.
func TestLastReleaseSendsItsTombstonesBeforeTheWelcome(t *testing.T) {
	t.Parallel()
	pair := newMembers(t, 2)
	master, slave := pair[0], pair[1]
	var answers *testproc.Log
	slave.config.Master, answers = tap(t, master.config.Listen)
	master.start(lastRelease)
	slave.start(today)
	master.AwaitLeading(slave.Process)
	master.fillSegments("orders", 1)
	slave.start(today) // it now continues its log
	master.AwaitLeading(slave.Process)
	if got := answers.String(); !strings.Contains(got, `"tombstonesFrom":0`) {
		t.Errorf("the master has sent %q", got)
	}
}

// The former master has deleted the place where the logs part. Without clears in its hello, it would be refused.
func TestLastReleaseLetsAFormerMasterStartOver(t *testing.T) {
	t.Parallel()
	pair := newMembers(t, 2)
	former, next := pair[0], pair[1]
	former.config.Acks, former.config.MaxBytes = 0, 4*segmentSize
	next.config.Acks, next.config.Master = 0, former.config.Listen
	former.start(today)
	next.start(lastRelease)
	former.AwaitLeading(next.Process)
	former.fillSegments("orders", 1)
	next.awaitQueue("orders", 0, 1)
	next.close()
	former.fillSegments("orders", 8)
	former.awaitRetention(3)
	former.close()

	next.start(lastRelease)
	storetest.Must(t, next.Promote(true))
	next.AwaitLeading()
	next.fillSegments("orders", 1)
	former.config.Master = next.config.Listen
	former.start(today)
	former.awaitQueue("orders", 0, 2)
}

// A slave passes a change of users on only if its master's document "tombstones" shows that the master records users.
// Until that document arrives, the slave changes its own table.
func TestLastReleasePassesChangesOfUsersOn(t *testing.T) {
	t.Parallel()
	master, slave := newPair(t)
	master.start(today, adminFlag(t))
	slave.start(lastRelease, adminFlag(t))
	client{t, master.address(), admin}.retry(send("Orders", 0, "a", nil))
	attempt := 0
	waitfor.Text(t, "the request in the log of the master", "passedOnFor", func() string {
		attempt++
		user := remoting.Credentials{AccessKey: fmt.Sprint("user", attempt), SecretKey: "user-password"}
		client{t, slave.address(), admin}.retry(createUser(user))
		return master.log.String()
	})
}

// Editors save a secret in many forms. Both releases must derive the same one from each file.
func TestSecretFilesMatchBetweenReleases(t *testing.T) {
	t.Parallel()
	const secret = "the same for all brokers"
	storetest.Each(t, map[string]string{
		"byte order mark": "\xef\xbb\xbf" + secret + "\r\n",
		"UTF-16":          "\xff\xfe" + strings.Join(strings.Split(secret+"\r\n", ""), "\x00") + "\x00",
		"no text":         "\x80\xff\x00" + secret,
	}, func(t *testing.T, content string) {
		file := filepath.Join(t.TempDir(), "secret")
		storetest.Must(t, os.WriteFile(file, []byte(content), 0o600))
		master, slave := newPair(t)
		master.start(lastRelease, "--secret-file", file)
		slave.start(today, "--secret-file", file)
		master.client().retry(send("Orders", 0, "confirmed", nil))
	})
}
