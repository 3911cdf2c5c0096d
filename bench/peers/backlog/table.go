package main

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/warmlog/warmlog/bench/peers/internal/svg"
)

const (
	provisionalMark = "†"
	provisionalNote = provisionalMark + " These figures have fewer than three runs, or a phase of less than 3 s."

	// The manual has the table between these lines.
	tableBegin = "<!-- go -C bench/peers run ./backlog writes this table. -->\n\n"
	tableEnd   = "\n<!-- The end of the table. -->\n"
)

// backlogRows returns the rows with a backlog that any system has, in order.
func (all results) backlogRows() (rows []row) {
	for _, s := range all {
		if s.Row.lagging > 0 {
			rows = append(rows, s.Row)
		}
	}
	return slices.Compact(rows)
}

// label formats a figure of a series: with one decimal below 10, and with commas between thousands.
func label[F ~float64](s series, figure F) string {
	text := svg.Thousands(float64(figure))
	if figure < 9.95 {
		text = fmt.Sprintf("%.1f", float64(figure))
	}
	if s.isProvisional() {
		text += provisionalMark
	}
	return text
}

// table returns the medians in Markdown. A dash stands for a row that was not measured at a system.
func (all results) table() string {
	var b strings.Builder
	b.WriteString("| the group returns to | figure |")
	for _, s := range allSystems {
		fmt.Fprintf(&b, " %s |", s.title())
	}
	b.WriteString("\n| --- | --- |" + strings.Repeat(" ---: |", len(allSystems)) + "\n")
	b.WriteString("| | sends wait for a sync |")
	for _, s := range allSystems {
		answer := "no"
		if s.driver().durable {
			answer = "yes"
		}
		fmt.Fprintf(&b, " %s |", answer)
	}
	b.WriteString("\n")

	line := func(title, figure string, r row, cell func(series) string) {
		fmt.Fprintf(&b, "| %s | %s |", title, figure)
		for _, system := range allSystems {
			text := "–"
			if s, found := all.find(system, r); found {
				text = cell(s)
			}
			fmt.Fprintf(&b, " %s |", text)
		}
		b.WriteString("\n")
	}
	p99 := func(s series) string { return label(s, s.sendP99()) }
	for _, r := range all.backlogRows() {
		line(r.title(), "backlog, MB/s", r, func(s series) string { return label(s, s.backlog()) })
		line("", "p99 of sends, ms", r, p99)
		line("", "the same without a backlog", r.idle(), p99)
	}
	if slices.ContainsFunc(all, series.isProvisional) {
		b.WriteString("\n" + provisionalNote + "\n")
	}
	return b.String()
}

// updatePage replaces the table in a page of the manual.
func updatePage(path, table string) error {
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	before, rest, _ := strings.Cut(string(page), tableBegin)
	_, after, found := strings.Cut(rest, tableEnd)
	if !found {
		return fmt.Errorf("%s needs the lines %q and %q around its table", path, tableBegin, tableEnd)
	}
	return os.WriteFile(path, []byte(before+tableBegin+table+tableEnd+after), 0o644)
}
