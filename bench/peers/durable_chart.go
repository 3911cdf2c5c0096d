package main

import (
	"strings"

	"github.com/warmlog/warmlog/bench/peers/internal/svg"
)

// The layout of the picture, in pixels. Each storage is a column, and each load a block with a line for each subject.
const (
	headHeight  = 52
	titleHeight = 26 // of a block
	lineHeight  = 18

	firstColumn, columnWidth = 140, 350
	longestBar               = 190
	percentileLeft           = 265 // in a column
)

// durableChart returns the races as SVG. All columns must have the same loads and subjects.
func durableChart(columns [][]race) string {
	var c svg.Canvas
	var bottom float64
	for i, races := range columns {
		left := float64(firstColumn + i*columnWidth)
		storage := races[0].storage
		c.Text(left, 26, "strong", strings.ToUpper(storage[:1])+storage[1:])
		c.Text(left, 45, "note", "appends a second; more is better")
		c.Text(left+percentileLeft, 45, "note", "p99")
		bottom = headHeight
		for _, r := range races {
			if i == 0 {
				r.drawNames(&c, bottom)
			}
			r.drawFigures(&c, left, bottom)
			bottom += titleHeight + float64(len(r.entries)*lineHeight)
		}
	}
	bottom += titleHeight
	c.Text(svg.Margin, bottom, "note", "An append returns when two of three replicas have synced it. "+
		"The floor only copies and syncs bytes. Each block has its own scale.")
	return c.Picture("The rate and the 99th percentile of appends that two of three replicas have synced", bottom)
}

// lineMiddle returns the height of a line in the block below top.
func lineMiddle(top float64, line int) float64 {
	return top + titleHeight + (float64(line)+0.5)*lineHeight
}

// classes returns those of the subject's bar, and those of its texts.
func (e entry) classes() (bar, text string) {
	switch e.subject {
	case ownName:
		return "own", "strong"
	case floorName:
		return "peer idle", "note"
	default:
		return "peer", "name"
	}
}

func (r race) drawNames(c *svg.Canvas, top float64) {
	c.Text(svg.Margin, top+titleHeight-5, "strong", r.load.String())
	for i, e := range r.entries {
		_, text := e.classes()
		c.Text(svg.Margin, lineMiddle(top, i)+svg.Baseline, text, e.subject)
	}
}

func (r race) drawFigures(c *svg.Canvas, left, top float64) {
	highest := r.fastest(func(string) bool { return true })
	for i, e := range r.entries {
		bar, text := e.classes()
		y, length := lineMiddle(top, i), longestBar*e.rate/highest
		c.Bar(left, y, length, bar)
		c.Text(left+length+6, y+svg.Baseline, text, svg.Thousands(e.rate))
		c.Text(left+percentileLeft, y+svg.Baseline, text, formatTime(e.p99))
	}
}
