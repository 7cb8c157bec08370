package main

import (
	"bytes"
	"errors"
	"fmt"
	"html"
	"os"
	"slices"
)

// The chart's layout, in pixels.
const (
	chartWidth  = 720
	chartTop    = 36
	chartBottom = 26
	rowHeight   = 26
	barHeight   = 16
	peerLeft    = 305
	barLeft     = 385
	longestBar  = 290
)

// The chart has no background, so its colours have enough contrast with both white and black.
const (
	textColour   = "#737b85"
	barColour    = "#3b82d6"
	parityColour = "#d9822b"
)

func (r clientResult) ratio() float64 {
	ratio, _ := compareRates(r.ours, r.theirs)
	return ratio
}

// writeChart writes an SVG chart with a bar for each row that has a peer. It shows NekoQ's rate divided by the
// peer's, or the peer's latency divided by NekoQ's.
func writeChart(path string, results []clientResult) error {
	results = slices.DeleteFunc(slices.Clone(results), func(r clientResult) bool { return !r.compared() })
	if len(results) == 0 {
		return errors.New("no row with a peer was measured")
	}

	largest := 1.0
	for _, r := range results {
		largest = max(largest, r.ratio())
	}
	scale := longestBar / largest
	bottom := chartTop + rowHeight*len(results)

	const title = "NekoQ's speed as a multiple of its peer's"
	var svg bytes.Buffer
	line := func(format string, args ...any) { fmt.Fprintf(&svg, format+"\n", args...) }
	line(`<svg xmlns="http://www.w3.org/2000/svg" role="img" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" font-family="system-ui, sans-serif" font-size="13" fill="%s">`,
		chartWidth, bottom+chartBottom, textColour)
	line(`<title>%s</title>`, title)
	line(`<g font-weight="600"><text x="4" y="22">Work</text><text x="%d" y="22">Peer</text><text x="%d" y="22">NekoQ's speed / the peer's speed</text></g>`,
		peerLeft, barLeft)

	parity := barLeft + scale
	for i, r := range results {
		top := chartTop + rowHeight*i + (rowHeight-barHeight)/2
		baseline, length := top+barHeight-3, r.ratio()*scale
		line(`<text x="4" y="%d">%s</text><text x="%d" y="%[1]d">%[4]s</text>`,
			baseline, html.EscapeString(r.name()), peerLeft, html.EscapeString(r.peer.title))
		line(`<rect x="%d" y="%d" width="%.1f" height="%d" rx="2" fill="%s"/>`, barLeft, top, length, barHeight, barColour)
		line(`<text x="%.1f" y="%d" font-weight="600">%.2f</text>`, max(barLeft+length, parity)+6, baseline, r.ratio())
	}

	line(`<path d="M%.1f %dV%d" stroke="%s" stroke-width="1.5"/>`, parity, chartTop-2, bottom+4, parityColour)
	line(`<text x="%.1f" y="%d" text-anchor="middle">1.0: as fast as the peer</text>`, parity, bottom+19)
	line(`</svg>`)
	return os.WriteFile(path, svg.Bytes(), 0o644)
}
