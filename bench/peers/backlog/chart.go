package main

import (
	"fmt"
	"math"
	"slices"

	"github.com/warmlog/warmlog/bench/peers/internal/svg"
	"github.com/warmlog/warmlog/internal/testing/backlog"
)

// The layout of the chart, in pixels. Each row of the table is a block with a line for each system.
const (
	headHeight  = 62
	titleHeight = 26 // of a block
	lineHeight  = 21
	blockGap    = 8

	rateLeft, rateWidth = 140, 260
	timeLeft, timeWidth = 470, 270
)

const syncNote = "Only warmlog waits for a sync before it answers a send. Of three nodes, two must have synced."

// canvas collects the elements of the chart.
type canvas struct {
	svg.Canvas
	maxRate rate // at the right end of the left axis
	decades int  // of the right axis, which is logarithmic and begins at 1 ms
}

// chart returns the medians as SVG: the rate of the backlog on the left, and the times of sends on the right.
func (all results) chart() string {
	c := canvas{maxRate: backlog.VolumeBytes / 1e6, decades: 2}
	for _, s := range all {
		c.maxRate = max(c.maxRate, s.backlog())
		c.decades = max(c.decades, int(math.Ceil(math.Log10(max(1, float64(s.sendP99()))))))
	}
	c.head()
	y := float64(headHeight)
	for _, r := range all.backlogRows() {
		y = c.block(y, all, r) + blockGap
	}
	y += 8
	c.ticks(y)
	y += lineHeight
	c.Text(svg.Margin, y, "note", syncNote)
	if slices.ContainsFunc(all, series.isProvisional) {
		y += lineHeight
		c.Text(svg.Margin, y, "note", provisionalNote)
	}
	return c.Picture("The rate of a backlog, and the 99th percentile of sends with and without it", y)
}

func (c *canvas) rateX(r rate) float64 { return rateLeft + rateWidth*float64(r/c.maxRate) }

func (c *canvas) timeX(t milliseconds) float64 {
	return timeLeft + timeWidth*math.Log10(max(1, float64(t)))/float64(c.decades)
}

// eachTick visits the marks of both axes.
func (c *canvas) eachTick(visit func(x float64, text string)) {
	for r := rate(0); r <= c.maxRate; r += 50 {
		visit(c.rateX(r), fmt.Sprint(r))
	}
	for decade := range c.decades + 1 {
		t := milliseconds(math.Pow10(decade))
		text := fmt.Sprint(t, " ms")
		if t >= 1000 {
			text = fmt.Sprint(t/1000, " s")
		}
		visit(c.timeX(t), text)
	}
}

func (c *canvas) head() {
	c.Text(rateLeft, 26, "strong", "Rate of the backlog, MB/s")
	c.Text(rateLeft, 45, "note", "more is better")
	c.Text(timeLeft, 26, "strong", "99th percentile of sends, ms")
	c.Dot(timeLeft+5, 41, "peer idle")
	c.Text(timeLeft+15, 45, "note", "without the backlog")
	c.Dot(timeLeft+150, 41, "peer")
	c.Text(timeLeft+160, 45, "note", "with it; less is better")
}

func (c *canvas) ticks(y float64) {
	c.eachTick(func(x float64, text string) {
		fmt.Fprintf(c, `<text class="note" x="%.1f" y="%g" text-anchor="middle">%s</text>`+"\n", x, y, text)
	})
}

// block draws the systems that have a row, and returns the lower edge.
func (c *canvas) block(top float64, all results, r row) (bottom float64) {
	c.Text(svg.Margin, top+titleHeight-9, "strong", "A group returns to "+r.title())
	top += titleHeight
	measured := slices.DeleteFunc(slices.Clone(all), func(s series) bool { return s.Row != r })
	bottom = top + float64(len(measured)*lineHeight)
	c.eachTick(func(x float64, _ string) {
		fmt.Fprintf(c, `<path class="grid" d="M%.1f %gV%g"/>`+"\n", x, top, bottom)
	})
	for i, s := range measured {
		c.line(top+(float64(i)+0.5)*lineHeight, all, s)
	}
	return bottom
}

// line draws the figures of one system around a height.
func (c *canvas) line(y float64, all results, s series) {
	colour, weight := "peer", ""
	if s.System == warmlog || s.System == warmlog3 {
		colour, weight = "own", " strong"
	}
	baseline := y + svg.Baseline
	c.Text(svg.Margin, baseline, "name"+weight, s.System.title())

	end := c.rateX(s.backlog())
	c.Bar(rateLeft, y, end-rateLeft, colour)
	c.Text(end+6, baseline, "figure"+weight, label(s, s.backlog()))

	loaded := c.timeX(s.sendP99())
	right, text := loaded, label(s, s.sendP99())
	if idle, found := all.find(s.System, s.Row.idle()); found {
		x := c.timeX(idle.sendP99())
		fmt.Fprintf(c, `<path class="%s" d="M%.1f %gH%.1f" stroke-width="2"/>`+"\n", colour, x, y, loaded)
		c.Dot(x, y, colour+" idle")
		right, text = max(x, loaded), label(idle, idle.sendP99())+" → "+text
	}
	c.Dot(loaded, y, colour)
	c.Text(right+11, baseline, "figure"+weight, text)
}
