package output

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// Count formats n with the singular or plural of noun, such as "1 item" or "2 items".
func Count[T int | int64 | uint64](n T, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	// "entries", but "keys" and "days".
	if stem, ok := strings.CutSuffix(noun, "y"); ok && !strings.HasSuffix(stem, "e") && !strings.HasSuffix(stem, "a") {
		noun = stem + "ie"
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Printable formats b on one line: unchanged if it is printable text, and quoted otherwise. The result is
// truncated to limit runes; 0 is unlimited.
func Printable(b []byte, limit int) string {
	s := string(b)
	plain := utf8.Valid(b) && !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) })
	if !plain {
		s = fmt.Sprintf("%q", s)
	}
	if limit > 0 && utf8.RuneCountInString(s) > limit {
		s = string([]rune(s)[:limit-1]) + "…"
	}
	return s
}

// UnixNano formats Unix nanoseconds as RFC 3339 in UTC. It returns "" for 0.
func UnixNano(unixNano int64) string {
	if unixNano == 0 {
		return ""
	}
	return time.Unix(0, unixNano).UTC().Format(time.RFC3339)
}

// UTC formats a time as RFC 3339 in UTC.
func UTC(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// Time formats t as RFC 3339 in its own time zone. It returns "" for the zero time.
func Time(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.Format(time.RFC3339)
}

// NonZero formats n, or returns "" for 0.
func NonZero[T int | uint64](n T) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprint(n)
}

// OrDash returns text, or "-" if it is empty.
func OrDash(text string) string { return cmp.Or(text, "-") }

// MaxValueWidth is the maximum width of a value in a table, in runes.
const MaxValueWidth = 60

// Labels formats labels as a=1,b=2, sorted by name.
func Labels(labels map[string]string) string { return strings.Join(LabelPairs(labels), ",") }

// LabelPairs formats each label as NAME=VALUE, sorted by name.
func LabelPairs(labels map[string]string) (pairs []string) {
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		pairs = append(pairs, name+"="+labels[name])
	}
	return pairs
}

// Words turns a state such as timed_out into "timed out".
func Words(state string) string { return strings.ReplaceAll(state, "_", " ") }
