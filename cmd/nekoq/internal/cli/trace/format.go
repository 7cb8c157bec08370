package trace

import (
	"strconv"
	"strings"
	"time"

	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/services/operation"
	"nekoq/traces/api"
)

// timeLayout is RFC 3339 with a fixed width.
const timeLayout = "2006-01-02T15:04:05.000Z07:00"

// printable quotes text that could break a line or control a terminal.
func printable(text string) string { return output.Printable([]byte(text), 0) }

// formatDuration rounds to three significant digits, or to whole seconds for a minute or more.
func formatDuration(duration operation.Duration) string {
	d, unit := time.Duration(duration), time.Nanosecond
	for d/unit >= 1000 {
		unit *= 10
	}
	if d >= time.Minute {
		unit = time.Second
	}
	return d.Round(unit).String()
}

// formatPercent formats a fraction as a percentage with at most the given number of significant digits,
// and without an exponent.
func formatPercent(fraction float64, digits int) string {
	n, _ := strconv.ParseFloat(strconv.FormatFloat(100*fraction, 'g', digits, 64), 64) // cannot fail
	return strconv.FormatFloat(n, 'f', -1, 64) + "%"
}

// formatAttributes formats attributes as key=value pairs, each preceded by a space.
func formatAttributes(attributes []api.Attribute) string {
	var b strings.Builder
	for _, a := range attributes {
		b.WriteString(" " + quoteIfNeeded(a.Key) + "=" + quoteIfNeeded(a.Value))
	}
	return b.String()
}

// quoteIfNeeded quotes text unless it is one printable word.
func quoteIfNeeded(text string) string {
	if text == "" || strings.ContainsAny(text, ` "=`) {
		return strconv.Quote(text)
	}
	return printable(text)
}
