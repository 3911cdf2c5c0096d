package main

import (
	"fmt"
	"image/color"
	"math"
	"os"
	"path/filepath"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/plotutil"
	"gonum.org/v1/plot/vg"
)

// palette has a colour for each of the subjects: Okabe and Ito's for colour-blind readers, and grey for the floor.
var palette = []color.RGBA{
	{213, 94, 0, 255}, {0, 114, 178, 255}, {0, 158, 115, 255}, {204, 121, 167, 255},
	{230, 159, 0, 255}, {86, 180, 233, 255}, {0, 0, 0, 255}, {140, 140, 140, 255},
}

// A chart has a line for each subject, over a logarithmic y axis.
type chart struct {
	file, title, x, y string
	ticks             []string
	lines             map[int]plotter.XYs
}

// add adds a position on the x axis. y computes the value of a subject from its times.
func (c *chart) add(tick string, r result, y func([]float64) float64) {
	if c.lines == nil {
		c.lines = map[int]plotter.XYs{}
	}
	for i, times := range r {
		if len(times) > 0 {
			c.lines[i] = append(c.lines[i], plotter.XY{X: float64(len(c.ticks)), Y: y(times)})
		}
	}
	c.ticks = append(c.ticks, tick)
}

func (b *bench) draw(rows map[string]result) error {
	if err := os.MkdirAll(b.plots, 0o755); err != nil {
		return err
	}
	if err := b.drawRates("append", "Appends of one writer, without sync", b.singleAppends, 1, rows[appendRow]); err != nil {
		return err
	}
	if err := b.drawRates("read", "First read of resident records, in order, all bytes", b.wholeReads, pullSize, rows[readRow]); err != nil {
		return err
	}
	r, err := b.measure(b.filled(tableSize, tailPulls))
	if err != nil {
		return fmt.Errorf("replay: %w", err)
	}
	c := chart{file: "replay", title: "Pulls of the newest 32 records while a backlog replays from disk", x: "percentile", y: "µs (lower is better)"}
	for _, p := range []float64{50, 90, 99, 99.9} {
		// A coarse clock can measure 0, which a logarithmic axis cannot show.
		c.add(fmt.Sprint(p), r, func(times []float64) float64 { return max(1, quantile(times, p/100)) / 1000 })
	}
	return b.save(c)
}

// drawRates plots work whose times are for n records. row is its result in the table.
func (b *bench) drawRates(file, title string, w func(size int) work, n int, row result) (err error) {
	c := chart{file: file, title: title, x: "record size in bytes", y: "MB/s (higher is better)"}
	for _, size := range []int{128, tableSize, 8 << 10, 64 << 10} {
		r := row
		if size != tableSize {
			if r, err = b.measure(w(size)); err != nil {
				return fmt.Errorf("%s %d bytes: %w", file, size, err)
			}
		}
		c.add(fmt.Sprint(size), r, func(times []float64) float64 { return float64(n*size) * 1000 / quantile(times, 0.5) })
	}
	return b.save(c)
}

func (b *bench) save(c chart) error {
	p := plot.New()
	p.Title.Text, p.X.Label.Text, p.Y.Label.Text = c.title, c.x, c.y
	p.Y.Scale, p.Y.Tick.Marker = plot.LogScale{}, plot.TickerFunc(logTicks)
	p.Legend.Top, p.Legend.Padding = true, 3
	p.NominalX(c.ticks...)
	for i, s := range subjects {
		if c.lines[i] == nil {
			continue
		}
		line, points, err := plotter.NewLinePoints(c.lines[i])
		if err != nil {
			return err
		}
		line.Color, points.Color, points.Shape = palette[i], palette[i], plotutil.Shape(i)
		switch s.name {
		case ownName:
			line.Width = 2.5
		case floorName:
			line.Dashes = plotutil.Dashes(1)
		}
		p.Add(line, points)
		p.Legend.Add(s.name, line, points)
	}
	p.X.Max += 0.7 // space for the legend
	p.Y.Min, p.Y.Max = p.Y.Min/1.3, p.Y.Max*1.3
	return p.Save(18*vg.Centimeter, 10*vg.Centimeter, filepath.Join(b.plots, c.file+"."+b.format))
}

// logTicks labels 1, 2 and 5 times the powers of ten. plot.LogTicks can leave a short axis with one label.
func logTicks(from, to float64) (ticks []plot.Tick) {
	for e := int(math.Floor(math.Log10(from))); math.Pow10(e) <= to; e++ {
		for _, m := range []float64{1, 2, 5} {
			if v := m * math.Pow10(e); from <= v && v <= to {
				ticks = append(ticks, plot.Tick{Value: v, Label: fmt.Sprintf("%.6g", v)})
			}
		}
	}
	return ticks
}
