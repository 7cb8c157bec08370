package relay

import (
	"encoding/hex"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/plog"

	"nekoq/internal/textfile"
	"nekoq/traces/otlp"
)

// maxPrefixWords is how far into a plain line a level is looked for: after a date, a time and two more words.
const maxPrefixWords = 5

// commonWords are names of levels that also begin ordinary lines, so they count only in a level's field.
var commonWords = []string{"alert", "config", "exception", "fail", "fine", "success", "verbose"}

var colours = regexp.MustCompile(`\x1b\[[0-9;]*m`)

// numericLevels are those of pino and Bunyan.
var numericLevels = map[string]string{"10": "trace", "20": "debug", "30": "info", "40": "warn", "50": "error", "60": "fatal"}

func timestamp(t time.Time) pcommon.Timestamp { return pcommon.NewTimestampFromTime(t) }

func validText(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }

// fillRecord makes a line the body of a record, and takes from it the level, time and trace that it names.
func fillRecord(record plog.LogRecord, line string, now time.Time) {
	record.Body().SetStr(line)
	record.SetTimestamp(timestamp(now))
	record.SetObservedTimestamp(timestamp(now))
	record.Attributes().PutStr("log.iostream", "combined") // stdout and stderr share a file, which keeps their order

	line = strings.TrimLeft(textfile.TrimMark(line), " \t")
	if strings.Contains(line, "\x1b[") {
		line = colours.ReplaceAllString(line, "")
	}
	if strings.HasPrefix(line, "{") && readJSON(record, line) {
		return
	}
	readLogfmt(record, line)
	if record.SeverityNumber() == plog.SeverityNumberUnspecified {
		record.SetSeverityNumber(prefixLevel(line))
	}
}

func readJSON(record plog.LogRecord, line string) bool {
	var fields map[string]json.RawMessage
	if json.Unmarshal([]byte(line), &fields) != nil {
		return false
	}
	for key, value := range fields {
		setField(record, key, strings.Trim(string(value), `"`))
	}
	return true
}

// readLogfmt reads the key=value pairs of a line, and skips other words.
func readLogfmt(record plog.LogRecord, line string) {
	for {
		before, rest, found := strings.Cut(line, "=")
		if !found {
			return
		}

		value, err := strconv.QuotedPrefix(rest)
		if err != nil && strings.HasPrefix(rest, `"`) {
			return
		} else if err != nil {
			value, _, _ = strings.Cut(rest, " ")
		}
		setField(record, before[strings.LastIndexByte(before, ' ')+1:], strings.Trim(value, `"`))
		line = rest[len(value):]
	}
}

func setField(record plog.LogRecord, key, value string) {
	switch strings.ToLower(key) {
	case "level", "lvl", "severity", "levelname", "log.level":
		if name, ok := numericLevels[value]; ok {
			value = name
		}
		if level := otlp.Severity(value); level != plog.SeverityNumberUnspecified {
			record.SetSeverityNumber(level)
		}
	case "time", "ts", "timestamp", "@timestamp":
		if t, err := time.Parse(time.RFC3339, value); err == nil && t.Year() > 1970 && t.Year() < 2262 {
			record.SetTimestamp(timestamp(t))
		}
	case "trace_id", "traceid", "trace.id":
		if id, err := hex.DecodeString(value); err == nil && len(id) == len(pcommon.TraceID{}) {
			record.SetTraceID(pcommon.TraceID(id))
		}
	case "span_id", "spanid", "span.id":
		if id, err := hex.DecodeString(value); err == nil && len(id) == len(pcommon.SpanID{}) {
			record.SetSpanID(pcommon.SpanID(id))
		}
	}
}

// prefixLevel finds a level among the first words of a line. To tell it from prose, it must be in capitals
// or in brackets, or begin the line and end with a colon.
func prefixLevel(line string) plog.SeverityNumber {
	words := 0
	for word := range strings.FieldsSeq(line) {
		if word == "-" || word == "|" { // separates fields
			continue
		}

		name, _, hasColon := strings.Cut(strings.TrimLeft(word, "[<("), ":")
		name = strings.TrimRightFunc(name, func(r rune) bool { return !unicode.IsLetter(r) })
		marked := name == strings.ToUpper(name) || word[0] == '[' || (hasColon && words == 0)
		level := otlp.Severity(name)
		if level != plog.SeverityNumberUnspecified && marked && !slices.Contains(commonWords, strings.ToLower(name)) {
			return level
		}
		if words++; words == maxPrefixWords {
			break
		}
	}
	return plog.SeverityNumberUnspecified
}
