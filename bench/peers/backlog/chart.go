package main

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/warmlog/warmlog/internal/testing/backlog"
)

// The layout of the chart, in pixels. Each row of the table is a block with a line for each system.
const (
	chartWidth  = 840
	chartMargin = 16
	headHeight  = 62
	titleHeight = 26 // of a block
	lineHeight  = 21
	blockGap    = 8

	rateLeft, rateWidth = 104, 260
	timeLeft, timeWidth = 440, 300
)

// chartStyle follows the reader's colour scheme. The chart has a background of its own, so that it stays legible on a
// page with the other scheme.
const chartStyle = `<style>
text { font: 13px system-ui, -apple-system, "Segoe UI", Helvetica, Arial, sans-serif; fill: #1f2328 }
.paper { fill: #fff } .grid { stroke: #dde1e6 } .strong { font-weight: 600 } .note { font-size: 12px; fill: #59636e }
.own { fill: #d55e00; stroke: #d55e00 } .peer { fill: #6e8098; stroke: #6e8098 }
.idle { fill: #fff; stroke-width: 1.5 } .figure { stroke: #fff; stroke-width: 4; paint-order: stroke }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 } .grid { stroke: #30363d } .note { fill: #9198a1 } .figure { stroke: #0d1117 }
  .own { fill: #f0883e; stroke: #f0883e } .peer { fill: #8496ad; stroke: #8496ad } .paper, .idle { fill: #0d1117 }
}
</style>
`

// canvas collects the elements of the chart.
type canvas struct {
	strings.Builder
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
	if slices.ContainsFunc(all, series.isProvisional) {
		y += lineHeight
		c.text(chartMargin, y, "note", provisionalNote)
	}
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%g" viewBox="0 0 %[1]d %[2]g">
<title>The rate of a backlog, and the 99th percentile of sends with and without it</title>
%s<rect class="paper" width="100%%" height="100%%" rx="6"/>
%s</svg>
`, chartWidth, y+chartMargin, chartStyle, c.String())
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
	c.text(rateLeft, 26, "strong", "Rate of the backlog, MB/s")
	c.text(rateLeft, 45, "note", "more is better")
	c.text(timeLeft, 26, "strong", "99th percentile of sends, ms")
	c.dot(timeLeft+5, 41, "peer idle")
	c.text(timeLeft+15, 45, "note", "without the backlog")
	c.dot(timeLeft+150, 41, "peer")
	c.text(timeLeft+160, 45, "note", "with it; less is better")
}

func (c *canvas) ticks(y float64) {
	c.eachTick(func(x float64, text string) {
		fmt.Fprintf(c, `<text class="note" x="%.1f" y="%g" text-anchor="middle">%s</text>`+"\n", x, y, text)
	})
}

// block draws the systems that have a row, and returns the lower edge.
func (c *canvas) block(top float64, all results, r row) (bottom float64) {
	c.text(chartMargin, top+titleHeight-9, "strong", "A group returns to "+r.title())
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
	if s.System == warmlog {
		colour, weight = "own", " strong"
	}
	baseline := y + 4.5
	c.text(chartMargin, baseline, "name"+weight, string(s.System))

	end := c.rateX(s.backlog())
	fmt.Fprintf(c, `<rect class="%s" x="%d" y="%g" width="%.1f" height="13"/>`+"\n",
		colour, rateLeft, y-6.5, end-rateLeft)
	c.text(end+6, baseline, "figure"+weight, label(s, s.backlog()))

	loaded := c.timeX(s.sendP99())
	right, text := loaded, label(s, s.sendP99())
	if idle, found := all.find(s.System, s.Row.idle()); found {
		x := c.timeX(idle.sendP99())
		fmt.Fprintf(c, `<path class="%s" d="M%.1f %gH%.1f" stroke-width="2"/>`+"\n", colour, x, y, loaded)
		c.dot(x, y, colour+" idle")
		right, text = max(x, loaded), label(idle, idle.sendP99())+" → "+text
	}
	c.dot(loaded, y, colour)
	c.text(right+11, baseline, "figure"+weight, text)
}

// text draws a text that has no markup.
func (c *canvas) text(x, y float64, classes, text string) {
	fmt.Fprintf(c, `<text class="%s" x="%.1f" y="%g">%s</text>`+"\n", classes, x, y, text)
}

func (c *canvas) dot(x, y float64, classes string) {
	fmt.Fprintf(c, `<circle class="%s" cx="%.1f" cy="%g" r="4.5"/>`+"\n", classes, x, y)
}
