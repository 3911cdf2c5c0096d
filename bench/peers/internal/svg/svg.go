// Package svg draws the pictures of the project's README, which all have the same width and style.
package svg

import (
	"fmt"
	"strings"
)

// The sizes of a picture, in pixels.
const (
	Width     = 840
	Margin    = 16
	Baseline  = 4.5 // of a text, below the middle of its line
	barHeight = 13
)

// style follows the reader's colour scheme. A picture has a background of its own, so that it stays legible on a
// page with the other scheme.
const style = `<style>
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

// Canvas collects the elements of a picture. Their classes are those of the style, separated by spaces.
type Canvas struct{ strings.Builder }

// Text draws a text that has no markup, from the left end of its baseline.
func (c *Canvas) Text(x, y float64, classes, text string) {
	fmt.Fprintf(c, `<text class="%s" x="%.1f" y="%g">%s</text>`+"\n", classes, x, y, text)
}

// Dot draws a circle around a point.
func (c *Canvas) Dot(x, y float64, classes string) {
	fmt.Fprintf(c, `<circle class="%s" cx="%.1f" cy="%g" r="4.5"/>`+"\n", classes, x, y)
}

// Bar draws a horizontal bar from the middle of its left edge.
func (c *Canvas) Bar(x, y, length float64, classes string) {
	fmt.Fprintf(c, `<rect class="%s" x="%g" y="%g" width="%.1f" height="%d"/>`+"\n",
		classes, x, y-barHeight/2.0, length, barHeight)
}

// Picture returns the SVG file with all elements. bottom is the baseline of the lowest one.
func (c *Canvas) Picture(title string, bottom float64) string {
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%g" viewBox="0 0 %[1]d %[2]g">
<title>%s</title>
%s<rect class="paper" width="100%%" height="100%%" rx="6"/>
%s</svg>
`, Width, bottom+Margin, title, style, c.String())
}

// Thousands formats a rounded figure that is not negative, with commas between thousands.
func Thousands(figure float64) string {
	text := fmt.Sprintf("%.0f", figure)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}
