package telemetry

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"nekoq/internal/wake"
)

// maxTailBytes limits the log text that a Tail retains.
const maxTailBytes = 512 << 10

// Tail keeps the most recent log lines in memory. They are parsed only when they are read, so logging a
// line costs one copy.
//
// Line numbers start at the process's start time in microseconds, so they also increase across restarts.
type Tail struct {
	isJSON bool

	mu       sync.Mutex
	blocks   []block // oldest first
	bytes    int
	next     uint64 // number of the next line
	appended wake.Broadcast
}

// block holds the lines of one write: a single line, or a batch from the access log. first is the number
// of its first line.
type block struct {
	first uint64
	lines string
}

func newTail(format string, start time.Time) *Tail {
	return &Tail{isJSON: format == FormatJSON, next: uint64(start.UnixMicro())}
}

// add appends whole lines, and evicts the oldest blocks above maxTailBytes. It always keeps the newest block.
func (t *Tail) add(p []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.blocks = append(t.blocks, block{first: t.next, lines: string(p)})
	t.next += uint64(bytes.Count(p, []byte{'\n'}))
	t.bytes += len(p)

	evicted := 0
	for t.bytes > maxTailBytes && evicted < len(t.blocks)-1 {
		t.bytes -= len(t.blocks[evicted].lines)
		evicted++
	}
	clear(t.blocks[:evicted])
	t.blocks = t.blocks[evicted:]

	t.appended.Notify()
}

// Line is one line of the log.
type Line struct {
	Number     uint64
	Time       time.Time
	Level      slog.Level
	Message    string
	Attributes []Attribute
}

// Attribute is one name and value of a line, as text.
type Attribute struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// LineFilter selects log lines. Level is the minimum level.
type LineFilter struct {
	After uint64 // only lines with a higher number
	Level slog.Level
	// Words is a space-separated list of words that a line must contain, ignoring case. A leading minus
	// excludes a word.
	Words string
	// Limit is the maximum number of lines. If more match, Read returns the oldest ones if After is set,
	// and otherwise the newest.
	Limit int
}

// Read returns the lines that match f, oldest first, and the number of the last line that it examined.
// appended is closed when a new line is logged.
func (t *Tail) Read(f LineFilter) (lines []Line, upTo uint64, appended <-chan struct{}) {
	t.mu.Lock()
	blocks := slices.Clone(t.blocks)
	upTo = t.next - 1
	appended = t.appended.Next()
	t.mu.Unlock()

	words := strings.Fields(strings.ToLower(f.Words))
	if f.After > 0 {
		for _, b := range blocks {
			for number, text := range b.numberedLines {
				if number <= f.After {
					continue
				}
				if line, ok := t.match(number, text, words, f.Level); ok {
					lines = append(lines, line)
				}
				if len(lines) == f.Limit {
					return lines, number, appended
				}
			}
		}
		return lines, upTo, appended
	}

	for _, b := range slices.Backward(blocks) {
		var found []Line
		for number, text := range b.numberedLines {
			if line, ok := t.match(number, text, words, f.Level); ok {
				found = append(found, line)
			}
		}
		slices.Reverse(found)
		lines = append(lines, found...)
		if len(lines) >= f.Limit {
			lines = lines[:f.Limit]
			break
		}
	}
	slices.Reverse(lines)
	return lines, upTo, appended
}

// numberedLines iterates over the block's lines and their numbers.
func (b block) numberedLines(yield func(uint64, string) bool) {
	number := b.first
	for text := range strings.Lines(b.lines) {
		if !yield(number, strings.TrimSuffix(text, "\n")) {
			return
		}
		number++
	}
}

func (t *Tail) match(number uint64, text string, words []string, minLevel slog.Level) (line Line, ok bool) {
	if len(words) > 0 {
		lower := strings.ToLower(text)
		for _, w := range words {
			excluded, negated := strings.CutPrefix(w, "-")
			hasExcluded := negated && excluded != "" && strings.Contains(lower, excluded)
			lacksRequired := !negated && !strings.Contains(lower, w)
			if hasExcluded || lacksRequired {
				return line, false
			}
		}
	}

	line = Line{Number: number}
	if t.isJSON {
		line.parseJSON(text)
	} else {
		line.parseText(text)
	}
	return line, line.Level >= minLevel
}

// set stores slog's built-in attributes in their fields, and all others in Attributes.
func (l *Line) set(name, value string) {
	switch name {
	case slog.TimeKey:
		l.Time, _ = time.Parse(time.RFC3339Nano, value)
	case slog.LevelKey:
		_ = l.Level.UnmarshalText([]byte(value))
	case slog.MessageKey:
		l.Message = value
	default:
		l.Attributes = append(l.Attributes, Attribute{name, value})
	}
}

// parseText parses a line of slog.TextHandler: name=value pairs, in which either side may be quoted.
func (l *Line) parseText(text string) {
	cutToken := func(end byte) string {
		if quoted, err := strconv.QuotedPrefix(text); err == nil {
			text = strings.TrimPrefix(text[len(quoted):], string(end))
			unquoted, _ := strconv.Unquote(quoted)
			return unquoted
		}
		before, after, _ := strings.Cut(text, string(end))
		text = after
		return before
	}
	for text != "" {
		name := cutToken('=')
		l.set(name, cutToken(' '))
	}
}

// parseJSON parses a line of slog.JSONHandler.
func (l *Line) parseJSON(text string) {
	dec := json.NewDecoder(strings.NewReader(text))
	if _, err := dec.Token(); err != nil {
		l.Message = text
		return
	}
	for dec.More() {
		name, err := dec.Token()
		var raw json.RawMessage
		if err != nil || dec.Decode(&raw) != nil {
			return
		}
		value := string(raw)
		_ = json.Unmarshal(raw, &value) // a non-string value keeps its JSON text
		l.set(name.(string), value)
	}
}
