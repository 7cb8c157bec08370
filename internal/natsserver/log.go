package natsserver

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/nats-io/nats-server/v2/server"
)

// LogLine is a call of the server's logger. The server puts the names of clients and streams in front of its
// format string, where they would act as formatting verbs, or pass for the server's own words.
type LogLine struct {
	Kind Kind   // of the connection that the line is about, or ""
	ID   uint64 // of that connection

	// Format is the rest of the format string. If there are no Args, the server may have formatted it
	// already, and only its start is the server's own.
	Format string
	Args   []any

	label string
}

// logLabel matches `ADDRESS - KIND:ID - "NAME" - "USER" - ` and `Filestore [STREAM] `.
var logLabel = regexp.MustCompile(`^(?:\S* - ([a-z_]+):(\d+)(?: - "(?:[^"\\]|\\.)*")* - |Filestore \[\S*\] )`)

// ParseLogLine separates the label of a log call from the server's words.
func ParseLogLine(format string, args []any) LogLine {
	if strings.HasPrefix(format, "%s - ") && len(args) > 0 {
		if _, isLabel := args[0].(server.ClientAuthentication); isLabel { // a rate-limited line
			format = fmt.Sprintf(format, args...)
			args = nil
		}
	}

	match := logLabel.FindStringSubmatch(format)
	if match == nil {
		return LogLine{Format: format, Args: args}
	}
	id, _ := strconv.ParseUint(match[2], 10, 64) // 0 for a stream
	return LogLine{Kind: Kind(match[1]), ID: id, Format: format[len(match[0]):], Args: args, label: match[0]}
}

// Cause returns the last argument that is an error, or nil.
func (l LogLine) Cause() (cause error) {
	for _, arg := range l.Args {
		if err, ok := arg.(error); ok {
			cause = err
		}
	}
	return cause
}

// String returns the text, as a single line without control characters.
func (l LogLine) String() string {
	text := l.Format
	if len(l.Args) > 0 {
		text = fmt.Sprintf(l.Format, l.Args...)
	}

	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, strings.TrimSpace(l.label+text))
}
