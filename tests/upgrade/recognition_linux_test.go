package upgrade_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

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
