package format

import (
	"bytes"
	"strconv"

	"nekoq/services/errs"
	"nekoq/services/memory"
)

// The parser libraries need disproportionate memory for some texts, and cannot be interrupted. So each
// text is measured before a library sees it. TestHostileTexts compares the estimates with the actual use.

const (
	// maxContentValues limits the number of values in a content that a node parses.
	maxContentValues = 2_000_000
	// maxParseBytes limits the memory for parsing one text outside a request.
	maxParseBytes = 2<<30 - 1
	// maxDepth limits the nesting of YAML. Package json has its own limit, maxJSONDepth.
	maxDepth, maxJSONDepth = 1000, 10_000

	valueBytes = 192 // memory per value in a list or a map
	mapBytes   = 384 // memory per small map
	levelBytes = 512 // stack memory per level of JSON nesting
	textCopies = 2
)

// budget grants the memory for parsing. Its errors are of type *errs.Error, and syntax errors are not.
type budget interface {
	Grow(n int) error
}

// fixedBudget is the budget of one text outside a request.
type fixedBudget struct{ used, limit int }

// processBudget returns a budget that fits the memory limit of the process.
func processBudget() *fixedBudget {
	limit := int64(maxParseBytes)
	if usable := memory.Detect().Usable(); usable > 0 {
		limit = min(limit, usable/2)
	}
	return &fixedBudget{limit: int(limit)}
}

// Grow implements budget.
func (f *fixedBudget) Grow(n int) error {
	if f.used+n > f.limit {
		return errs.New(errs.TooLarge,
			"parsing the text needs about %d bytes of memory, over the limit of %d; split it into smaller files", f.used+n, f.limit)
	}
	f.used += n
	return nil
}

// count adds up how often the parts occur in b.
func count(b []byte, parts ...string) (n int) {
	for _, part := range parts {
		n += bytes.Count(b, []byte(part))
	}
	return n
}

// countValues estimates the values of a text by the characters that separate them.
func countValues(b []byte) int { return count(b, "\n", ",", "[", "{", "=", ": ", "- ", "? ") }

func checkValues(b []byte) error {
	values := countValues(b)
	if values <= maxContentValues {
		return nil
	}
	return errs.New(errs.TooLarge, "content: about %d values exceeds the limit of %d; split it into several items, or store it as text",
		values, maxContentValues).
		With(errs.Detail{Field: "content", Value: strconv.Itoa(values), Limit: strconv.Itoa(maxContentValues) + " values"})
}

// countLines counts CR, LF and CRLF.
func countLines(b []byte) int { return count(b, "\n", "\r") - count(b, "\r\n") }

// measureJSON estimates the memory for parsing one JSON value.
func measureJSON(b []byte) int {
	lists, maps := count(b, "["), count(b, "{")
	return textCopies*len(b) + (count(b, ",")+lists)*valueBytes + maps*mapBytes + min(lists+maps, maxJSONDepth)*levelBytes
}

// measureProperties estimates the memory for parsing properties. The library collects a value as runes.
func measureProperties(b []byte) int {
	return 4*textCopies*len(b) + countLines(b)*valueBytes
}
