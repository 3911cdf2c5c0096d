package main

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/warmlog/warmlog/internal/store/residency"
	"github.com/warmlog/warmlog/pagecache"
)

const stripWidth = 48 // characters

// residentFile is a row of a table.
type residentFile struct {
	residency.File
	base  int64 // offset of the file's first byte in its runs
	label string
}

func printResidency(out io.Writer, r *residency.Report, runs bool) {
	printf(out, "store        %s\n", printable(r.Dir))
	printf(out, "memory       %v\n", r.Memory)
	printf(out, "threshold    %s, %d %% of it\n", size(r.Threshold), pagecache.DefaultRatio)
	for i, p := range r.Probers {
		printf(out, "prober       %v", p.Prober)
		if i > 0 {
			printf(out, " (for %s)", printable(p.Path))
		}
		printf(out, "\n")
		if err := p.Prober.Direct(); err != nil {
			printf(out, "cold reads   through the page cache, whose pages are then dropped: %s\n", errorText(err))
		} else {
			printf(out, "cold reads   direct I/O for full segments\n")
		}
	}
	var segments, queues []residentFile
	for _, s := range slices.Backward(r.Segments) { // the newest first
		segments = append(segments, residentFile{s, s.From, filepath.Base(s.Path)})
	}
	for _, q := range r.Queues {
		queues = append(queues, residentFile{q, 0, fmt.Sprintf("%d\t%d\t%s", q.From, q.ID, printable(q.Topic))})
	}
	printf(out, "log          physical offsets %d to %d, %s\n", r.Begin, r.End, plural(len(segments), "segment", "segments"))
	printf(out, "tail         %s\n", part(r.Tail))
	printf(out, "within       %s, up to the threshold\n", part(r.Within))
	if len(r.Pulls) > 0 {
		w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
		printf(w, "\npull from\toffset\tbehind the end\tby distance\tby residency\tits messages\n")
		for _, p := range r.Pulls {
			printf(w, "%s\t%d\t%s\t%s\t%s\t%s\n", p.From, p.Batch.From, size(p.Diff), where(p.ByDistance), where(p.ByResidency), part(p.Batch))
		}
		_ = w.Flush()
	}
	printFiles(out, "segment", segments, runs)
	printFiles(out, "offset\tqueue\ttopic", queues, runs)
}

func where(slave bool) string {
	if slave {
		return "slave"
	}
	return "master"
}

// part describes how much of a part of the log is resident.
func part(l residency.Part) string {
	if !l.Known {
		return "unknown of " + size(l.Bytes)
	}
	return fmt.Sprintf("%s of %s resident (%s)", size(l.Resident), size(l.Bytes), share(l.Resident, l.Bytes))
}

// share returns a percentage, rounded down: it is 100 only for all.
func share(n, of int64) string {
	switch {
	case of <= 0:
		return "-"
	case n > 0 && n*100 < of:
		return "<1 %"
	}
	return fmt.Sprint(n*100/of, " %")
}

func printFiles(out io.Writer, labels string, files []residentFile, runs bool) {
	if len(files) == 0 {
		return
	}
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	printf(w, "\nin memory\tsize\tresident\tshare\t%s\n", labels)
	var reasons []string
	for _, f := range files {
		resident, percent := "unknown", "unknown"
		if f.Known {
			resident, percent = size(f.Resident), share(f.Resident, f.Bytes)
		} else if !slices.Contains(reasons, f.Why) {
			reasons = append(reasons, f.Why)
		}
		printf(w, "%s\t%s\t%s\t%s\t%s\n", strip(&f, stripWidth), size(f.Bytes), resident, percent, f.label)
	}
	_ = w.Flush()
	for _, why := range reasons {
		printf(out, "unknown: %s\n", escaped(why))
	}
	for _, f := range files {
		if runs && len(f.Runs) > 0 {
			printf(out, "\n%s\n", printable(f.Path))
			for _, run := range f.Runs {
				printf(out, "  [%d, %d) %s\n", run[0], run[1], size(run[1]-run[0]))
			}
		}
	}
}

// strip draws which parts of a file are resident, one character for each of width equal parts.
func strip(f *residentFile, width int) string {
	var sb strings.Builder
	for i := range int64(width) {
		// Divide first: the product of a size and a width can overflow.
		from := f.Bytes/int64(width)*i + f.Bytes%int64(width)*i/int64(width)
		to := max(from+1, f.Bytes/int64(width)*(i+1)+f.Bytes%int64(width)*(i+1)/int64(width))
		resident := int64(0)
		for _, run := range f.Runs {
			resident += max(0, min(to, run[1]-f.base)-max(from, run[0]-f.base))
		}
		switch part := to - from; {
		case from >= f.Written && resident == 0:
			sb.WriteRune(' ')
		case !f.Known:
			sb.WriteRune('?')
		case resident == 0:
			sb.WriteRune('·')
		case resident >= part:
			sb.WriteRune('█')
		default:
			sb.WriteRune([]rune("░▒▓")[resident*3/part])
		}
	}
	return sb.String()
}
