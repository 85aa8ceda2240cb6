package main

import (
	"fmt"
	"math"
	"strings"
)

// The chart has no background, and these colours have enough contrast on both white and black.
const chartGrey = "#768390"

var chartColours = map[string]string{synodName: "#2f81f7", etcdName: "#c9690c"}

// chart draws every trial as a point on a logarithmic axis, with a row for each series.
func chart(all []series) string {
	const width, left, right, top, rowHeight, groupGap = 800.0, 200.0, 700.0, 40.0, 30.0, 14.0
	low, high := 1.0, 3.0 // Powers of ten, in milliseconds.
	for _, s := range all {
		for _, t := range s.Trials {
			power := math.Log10(max(t.LongestMillis, 1))
			low, high = min(low, math.Floor(power)), max(high, math.Ceil(power))
		}
	}
	x := func(ms float64) float64 { return left + (right-left)*(math.Log10(max(ms, 1))-low)/(high-low) }

	var body strings.Builder
	text := func(x, y float64, anchor, colour, content string) {
		fmt.Fprintf(&body, `<text x="%.1f" y="%.1f" text-anchor="%s" fill="%s">%s</text>`+"\n", x, y, anchor, colour, content)
	}
	line := func(x, y1, y2 float64, style string) {
		fmt.Fprintf(&body, `<path d="M%.1f %.1fV%.1f" %s/>`+"\n", x, y1, y2, style)
	}
	text(8, 20, "start", chartGrey, "The leader")
	text((left+right)/2, 20, "middle", chartGrey, "Longest wait of a client; one point for each trial")
	text(width-8, 20, "end", chartGrey, "median")
	y := top - groupGap
	for i, s := range all {
		if i == 0 || s.Fault != all[i-1].Fault {
			y += groupGap
			text(8, y+rowHeight/2+4, "start", chartGrey, s.title)
		}
		middle, colour := y+rowHeight/2, chartColours[s.Store]
		text(left-12, middle+4, "end", colour, s.Store)
		for n, t := range s.Trials {
			// Multiples of the golden ratio spread equal waits evenly over the row.
			_, offset := math.Modf(0.5 + float64(n)*math.Phi)
			fmt.Fprintf(&body, `<circle cx="%.1f" cy="%.1f" r="2.5" fill="%s" fill-opacity="0.6"/>`+"\n", x(t.LongestMillis), middle+(offset-0.5)*18, colour)
		}
		line(x(s.MedianMillis), middle-13, middle+13, fmt.Sprintf(`stroke="%s" stroke-width="1.5"`, colour))
		text(width-8, middle+4, "end", colour, millis(s.MedianMillis))
		y += rowHeight
	}
	for power := low; power <= high; power++ {
		ms := math.Pow(10, power)
		line(x(ms), top-6, y+6, fmt.Sprintf(`stroke="%s" stroke-opacity="0.35"`, chartGrey))
		text(x(ms), y+24, "middle", chartGrey, millis(ms))
	}
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%[1]g" height="%[2]g" viewBox="0 0 %[1]g %[2]g" role="img" font-family="sans-serif" font-size="13">
<title>The longest wait of a client after the leader fails</title>
%[3]s</svg>
`, width, y+36, body.String())
}
