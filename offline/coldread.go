package offline

import (
	"context"
	"io"
	"os"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// dropBehind makes a store read its log and queues as with Options.DropBehind, until the caller calls end.
func dropBehind(s *warmlog.Store) (end func()) { return parts.Of(s).Files.DropBehind() }

// coldIndex returns the index of a store, with reads that leave the page cache as it was. They are never cancelled,
// because a failed read would count as corruption.
func coldIndex(s *warmlog.Store) *keyindex.Index {
	return keyindex.New(parts.Of(s).Paths.Index(), func(f *os.File) io.ReaderAt {
		return parts.Of(s).Files.ColdReader(context.Background(), f)
	})
}
