package health

import (
	"fmt"
	"strings"

	"github.com/warmlog/warmlog/internal/files/layout"
)

// ReviewFilesAside sets the condition CorruptFiles while the store has corrupt files that were set aside. The files are
// its only state, so a restart does not hide it.
func (m *Monitor) ReviewFilesAside() {
	var cause error
	if files := layout.FilesAside(m.options.Paths); len(files) > 0 {
		const format = "files with state did not match their checksums, and were set aside: %s; " +
			"an edit counts only if it removes the member %s"
		cause = fmt.Errorf(format, strings.Join(files, ", "), layout.ChecksumMember)
	}
	m.Update(CorruptFiles, "", cause)
}
