package file

import (
	"cmp"
	"fmt"
	"regexp"
	"time"

	"nekoq/pipelines/api"
)

const (
	defaultMaxLines         = 1000
	defaultMultilineTimeout = 5 * time.Second
)

// joiner finds the lines of a multi-line record.
type joiner struct {
	spec     *api.Multiline
	pattern  *regexp.Regexp
	maxLines int
	timeout  time.Duration
}

func newJoiner(spec *api.Multiline) (*joiner, error) {
	pattern, err := regexp.Compile(cmp.Or(spec.Start, spec.Continuation, spec.End))
	return &joiner{
		spec: spec, pattern: pattern,
		maxLines: cmp.Or(spec.MaxLines, defaultMaxLines), timeout: cmp.Or(time.Duration(spec.Timeout), defaultMultilineTimeout),
	}, err
}

func (j *joiner) starts(line []byte) bool {
	return j.spec.End == "" && j.pattern.Match(line) == (j.spec.Start != "")
}

func (j *joiner) ends(line []byte) bool { return j.spec.End != "" && j.pattern.Match(line) }

// parse reads a record, and updates at.overflowing. One that exceeds a limit is returned in parts that are all bad.
func (j *joiner) parse(f format, text []byte, end ending, at *cursor) entry {
	e, exceeds := j.cut(text, end)
	if e.n == 0 {
		return e
	}

	if first, _ := cutLine(text); exceeds || (at.overflowing && !j.starts(first)) {
		e.err = fmt.Errorf("these lines are part of a record of more than %d lines or %d MiB; "+
			"check the pattern of multiline, or raise max_lines",
			j.maxLines, api.MaxRecordBytes>>20)
	} else {
		e.decode(f)
	}
	at.overflowing = exceeds
	return e
}

// cut returns the first record with the line ends inside it, or as many of its lines as the limits allow.
func (j *joiner) cut(text []byte, end ending) (e entry, exceeds bool) {
	for lines := 0; ; lines++ {
		from := e.n
		if from > 0 && from < len(text) && text[from-1] == '\r' && text[from] == '\n' {
			from++
		}
		line, n := cutLine(text[from:])
		if n == 0 && end == closed {
			n = len(line)
		}
		tooLong := from+len(line) > api.MaxRecordBytes
		canMatch := n > 0 || end == idle || tooLong // the line is whole, or its rest is not worth waiting for

		switch {
		case from == len(text) && end != growing:
			return e, false
		case lines > 0 && canMatch && j.starts(line):
			return e, false
		case tooLong, n > 0 && lines == j.maxLines:
			return e, true
		case n == 0:
			return entry{}, false
		}

		e.text, e.n = text[:from+len(line):from+len(line)], from+n
		if j.ends(line) {
			return e, false
		}
	}
}
