package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// The saved origin of a change is the value as the file has it, 12 hours, and not the value that applies.
func TestChangeOutlastsAnotherReadingOfTheSameFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	storetest.Must(t, os.Mkdir(filepath.Join(dir, "config"), 0o755))
	storetest.Must(t, os.WriteFile(filepath.Join(dir, "config", "warmlogSettings.json"),
		[]byte(`{"retention": {"value": "720h0m0s", "configured": "12h0m0s", "given": true}}`), 0o644))
	p, at := serveFile(t, writeConfig(t, onFreePorts+"fileReservedTime=12 \nbrokerName=a # main"), "--dir", dir)
	wantSettings(t, at, "fileReservedTime=720")
	p.reports("RocketMQ cannot parse it")
	p.reports("a comment or quotes")

	answer := ask(t, at, brokertest.Request(remoting.UpdateBrokerConfig, "diskSpaceWarningLevelRatio=99"))
	if !strings.Contains(answer.Remark, "between 35 and 90") {
		t.Errorf("the remark is %q", answer.Remark)
	}
	p.reports("between 35 and 90")
	wantSettings(t, at, "diskSpaceWarningLevelRatio=90")
}

func TestNoticeExplainsAFailedStart(t *testing.T) {
	t.Setenv("NAMESRV_ADDR", "")
	_, errOut, code := tool(t, "serve", "--dir", t.TempDir(), "-c", writeConfig(t, "bindAddress=127.0.0.1\nbrokerId=1"))
	if code != exitMisuse || !strings.Contains(errOut, "without a brokerRole") {
		t.Errorf("exit %d, %s", code, errOut)
	}
}
