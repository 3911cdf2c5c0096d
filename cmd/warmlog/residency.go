package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/residency"
	"github.com/warmlog/warmlog/pagecache"
	"golang.org/x/term"
)

// residencyJSON is the output of residency with --json. Sizes are in bytes.
type residencyJSON struct {
	Host     hostJSON              `json:"host"`
	Prober   storeProberJSON       `json:"prober"`
	Segments []segmentResidentJSON `json:"segments"`
	Queues   []queueResidentJSON   `json:"queues"`
}

type hostJSON struct {
	RAM       int64   `json:"ram"`
	Limit     int64   `json:"limit"`
	Group     string  `json:"group"` // the control group with the limit; empty: the limit is the RAM
	Source    string  `json:"source"`
	Used      *int64  `json:"used"`
	Cache     *int64  `json:"cache"`
	Note      *string `json:"note"`
	Threshold int64   `json:"threshold"`
}

// storeProberJSON is the prober of the oldest segment. Others lists the probers of files for which other
// system calls work.
type storeProberJSON struct {
	proberJSON
	Others []otherProberJSON `json:"others,omitempty"`
}

type proberJSON struct {
	Method    string        `json:"method"`
	Findings  []findingJSON `json:"findings"`
	NotDirect *string       `json:"notDirect"` // why files are not read with direct I/O
}

type otherProberJSON struct {
	File string `json:"file"` // the first one
	proberJSON
}

type findingJSON struct {
	Method   string  `json:"method"`
	Believed bool    `json:"believed"`
	Reason   *string `json:"reason"`
}

type segmentResidentJSON struct {
	File string `json:"file"`
	From int64  `json:"from"` // physical offset
	To   int64  `json:"to"`
	residentJSON
}

type queueResidentJSON struct {
	File  string `json:"file"`
	Topic string `json:"topic"`
	Queue int32  `json:"queue"`
	From  int64  `json:"from"` // queue offset
	To    int64  `json:"to"`
	residentJSON
}

type residentJSON struct {
	Bytes    int64       `json:"bytes"`
	Resident *int64      `json:"residentBytes"` // null: unknown
	Runs     *[][2]int64 `json:"runs"`          // physical offsets in a segment, bytes in a queue file
}

func (a *app) residency() *cobra.Command {
	var watch, runs bool
	cmd := &cobra.Command{
		Use:   "residency DIR",
		Short: "Show which parts of a store are in the page cache",
		Long: `residency shows which pages of segments and queue files are resident in the page cache,
how much memory the process may use, and whether a pull from the beginning, the middle and
the end of the log should read from the slave: by RocketMQ's rule of distance, and by page
residency.

Each character of a strip stands for an equal part of a file:

  █ resident   ▓ ▒ ░ partly   · not resident   ? unknown   blank: never written

Residency is unknown where the kernel's answers proved wrong; the output has the reason.

residency reads no data and changes nothing, so the store may be in use. It takes the end
of the file's data for the end of the log, which includes zeros that a broker has written
ahead.

With --json sizes are bytes, unknown values are null, and resident ranges are [from, to).
The exit code is 1 if a file could not be examined.`,
		Example: `  warmlog residency /data/store
  warmlog residency /data/store --watch
  warmlog residency /data/store --json | jq '.segments[] | [.file, .residentBytes]'`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.runResidency(cmd.Context(), args[0], watch, runs)
		},
	}
	cmd.Flags().BoolVar(&watch, "watch", false, "repeat every second until interrupted")
	cmd.Flags().BoolVar(&runs, "map", false, "list the resident ranges")
	return cmd
}

func (a *app) runResidency(ctx context.Context, dir string, watch, runs bool) error {
	if err := layout.CheckStore(layout.Store(dir)); err != nil {
		return err
	}
	w, err := residency.NewWatch(dir)
	if err != nil {
		return err
	}
	noted := map[string]bool{}
	for {
		r, err := w.Look(ctx)
		if watch && ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		if err := a.showResidency(r, watch, runs); err != nil {
			return err
		}
		for _, note := range r.Notes {
			if !noted[note] {
				noted[note] = true
				a.note(note)
			}
		}
		if !watch && r.Failed > 0 {
			return fmt.Errorf("%s could not be examined", plural(r.Failed, "file or directory", "files or directories"))
		}
		if !watch {
			return nil
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return nil
		}
	}
}

func (a *app) showResidency(r *residency.Report, watch, runs bool) error {
	if a.json {
		if err := writeJSON(a.out, residencyLine(r)); err != nil {
			return err
		}
		return a.out.Flush()
	}
	var text strings.Builder
	if watch {
		printf(&text, "%s\n", formatTime(time.Now().UnixMilli()))
	}
	printResidency(&text, r, runs)
	if height := a.height(); watch && height > 0 {
		// Clear the screen, and print the lines that fit without wrapping them.
		lines := strings.SplitAfter(text.String(), "\n")
		printf(a.out, "\x1b[H\x1b[J\x1b[?7l%s\x1b[?7h", strings.Join(lines[:min(len(lines), height-1)], ""))
	} else {
		printf(a.out, "%s", &text)
	}
	return a.out.Flush()
}

func residencyLine(r *residency.Report) *residencyJSON {
	m := r.Memory
	line := &residencyJSON{
		Host:     hostJSON{m.RAM, m.Limit, m.Group, m.Source, known(m.Used), known(m.Cache), notEmpty(m.Note), r.Threshold},
		Prober:   storeProberJSON{proberJSON: proberJSON{Method: "unknown", Findings: []findingJSON{}}},
		Segments: []segmentResidentJSON{}, Queues: []queueResidentJSON{},
	}
	for i, p := range r.Probers {
		if i == 0 {
			line.Prober.proberJSON = proberLine(p.Prober)
		} else {
			line.Prober.Others = append(line.Prober.Others, otherProberJSON{p.Path, proberLine(p.Prober)})
		}
	}
	for _, s := range r.Segments {
		line.Segments = append(line.Segments, segmentResidentJSON{s.Path, s.From, s.To, residentLine(s)})
	}
	for _, q := range r.Queues {
		line.Queues = append(line.Queues, queueResidentJSON{q.Path, q.Topic, q.ID, q.From, q.To, residentLine(q)})
	}
	return line
}

func proberLine(p *pagecache.Prober) proberJSON {
	line := proberJSON{Method: "unknown", Findings: []findingJSON{}}
	var used []string
	for _, f := range p.Findings() {
		finding := findingJSON{Method: f.Method, Believed: f.Err == nil}
		if f.Err != nil {
			finding.Reason = new(f.Err.Error())
		} else {
			used = append(used, f.Method)
			line.Method = strings.Join(used, " or ")
		}
		line.Findings = append(line.Findings, finding)
	}
	if err := p.Direct(); err != nil {
		line.NotDirect = new(err.Error())
	}
	return line
}

func residentLine(f residency.File) residentJSON {
	if !f.Known {
		return residentJSON{Bytes: f.Bytes}
	}
	return residentJSON{f.Bytes, &f.Resident, new(append([][2]int64{}, f.Runs...))}
}

// known returns nil for a negative number, which is unknown.
func known(n int64) *int64 {
	if n < 0 {
		return nil
	}
	return &n
}

func notEmpty(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// height returns the number of lines of the terminal, or 0 if the output is none.
func (a *app) height() int {
	if a.screen == nil {
		return 0
	}
	_, height, err := term.GetSize(int(a.screen.Fd()))
	if err != nil {
		return 0
	}
	return height
}
