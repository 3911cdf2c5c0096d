package advice_test

import (
	"testing"

	"github.com/warmlog/warmlog/internal/broker/advice"
)

func TestGoNamesBecomeTheTermsOfAnOperator(t *testing.T) {
	for _, c := range []struct{ text, flag, want string }{
		{"Node.SetAcks lowers it", "in-sync", "'warmlog in-sync' lowers it"},
		{"Node.LowerAcks lowers it", "in-sync", "'warmlog in-sync --until-in-sync' lowers it"},
		{"Node.SetAcks lowers it", "acks", "a restart with a lower --acks lowers it"},
		{"it, and Node.LowerAcks until they are back", "acks", "it"},
		{"Node.SetAcks lowers it", "dir", "Node.SetAcks lowers it"},
		{"with Options.Protocol = RocketMQ: EOF", "dir", "with --protocol rocketmq: EOF"},
		{"raise Options.Deduplication.MaxBytes", "deduplicate-memory", "raise --deduplicate-memory"},
		{"raise Options.Deduplication.MaxBytes", "deduplicate", "raise Options.Deduplication.MaxBytes"},
		{"set Options.Archive, or Options.Archive.Abandon", "archive", "set --archive, or --archive abandon"},
		{"Options.Archive.MaxAge is negative", "archive", "max-age in --archive is negative"},
		{"set Options.Archive.Bucket", "dir", "set --archive of 'warmlog serve'"},
		{"use offline.DropBranch, or RestoreOptions.Head", "dir", "use 'warmlog archive drop', or --head"},
		{"see warmlog.Options.MaxBody.", "max-message-size", "see --max-message-size."},
		{"set Options.AcceptLoss, or AcceptLoss", "accept-loss", "set --accept-loss, or --accept-loss"},
	} {
		if got := advice.ForCommand(c.text, func(name string) bool { return name == c.flag }); got != c.want {
			t.Errorf("with --%s: got %q, want %q", c.flag, got, c.want)
		}
	}
}
