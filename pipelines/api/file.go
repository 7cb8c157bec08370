package api

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"nekoq/services/errs"
	"nekoq/services/limits"
	"nekoq/services/operation"
)

// The values of FileSource.Format.
const (
	FormatLines = "lines"
	FormatJSONL = "jsonl"
	FormatCSV   = "csv"
)

// maxMultilineInstructions bounds the time that a regular expression takes for each byte.
const maxMultilineInstructions = 2000

// FileSource reads files.
type FileSource struct {
	Path      string `json:"path" maxBytes:"4096" doc:"File or glob pattern, relative to the runtime's directory."`
	Format    string `json:"format,omitempty" enum:"lines,jsonl,csv" doc:"Format of the files. By default their extension decides."`
	Delimiter string `json:"delimiter,omitempty" maxBytes:"4" doc:"Field separator of CSV files. By default the header line decides."`

	Exclude   *[]string  `json:"exclude,omitempty" maxCount:"64" maxBytes:"4096" doc:"Patterns of files to leave out. One without a slash is compared with a file's name, and any other with its path."`
	Multiline *Multiline `json:"multiline,omitempty" doc:"Joins lines into one record, such as those of a stack trace."`
	Move      *FileMove  `json:"move,omitempty" doc:"Reads each file once it is complete, and moves it away after the commit of its last record."`
}

// Multiline joins consecutive lines. Exactly one of its regular expressions is set.
type Multiline struct {
	Start        string             `json:"start,omitempty" maxBytes:"1024" doc:"Regular expression that matches the first line of a record."`
	Continuation string             `json:"continuation,omitempty" maxBytes:"1024" doc:"Regular expression that matches every line of a record but the first."`
	End          string             `json:"end,omitempty" maxBytes:"1024" doc:"Regular expression that matches the last line of a record."`
	MaxLines     int                `json:"max_lines,omitempty" doc:"Lines above which a record is bad, 2 to 100,000. Default: 1,000."`
	Timeout      operation.Duration `json:"timeout,omitempty" doc:"How long a file must be unchanged before its last record counts as complete, 1s to 1h. Default: 5s."`
}

// FileMove makes a file source empty a drop folder.
type FileMove struct {
	To     string             `json:"to" maxBytes:"4096" doc:"Directory for the files that have been read, relative to the runtime's directory and on the same file system."`
	Settle operation.Duration `json:"settle,omitempty" doc:"How long a file must be unchanged before it is read, 1s to 1h. Default: 10s."`
}

// Excludes reports whether a pattern of Exclude matches a clean path.
func (f *FileSource) Excludes(name string) bool {
	return f.Exclude != nil && slices.ContainsFunc(*f.Exclude, func(pattern string) bool {
		if !strings.Contains(pattern, "/") {
			return matchesPath(pattern, path.Base(name))
		}
		return matchesPath(pattern, name)
	})
}

func matchesPath(pattern, name string) bool {
	matches, _ := path.Match(path.Clean(pattern), path.Clean(name))
	return matches
}

func (f *FileSource) validate() error {
	if err := checkPath("source.file.path", f.Path); err != nil {
		return err
	}
	if err := checkEnum("source.file.format", f.Format, FormatLines, FormatJSONL, FormatCSV); err != nil {
		return err
	}
	if _, err := path.Match(f.Path, ""); err != nil {
		return errs.Invalid("source.file.path", f.Path, `a glob pattern with *, ? and [...]; escape these characters with \`)
	}

	switch {
	case f.Delimiter == "":
	case f.Format != "" && f.Format != FormatCSV:
		return rejected("source.file.delimiter", "only format csv has a delimiter; remove it")
	case utf8.RuneCountInString(f.Delimiter) != 1 || strings.ContainsAny(f.Delimiter, "\"\r\n\x00\ufffd"):
		return errs.Invalid("source.file.delimiter", f.Delimiter, "one character other than a quote or line break")
	}
	if err := f.validateExclude(); err != nil {
		return err
	}
	if err := f.validateMultiline(); err != nil {
		return err
	}
	return f.validateMove()
}

func (f *FileSource) validateExclude() error {
	if f.Exclude == nil {
		return nil
	}
	for i, pattern := range *f.Exclude {
		field := fmt.Sprintf("source.file.exclude[%d]", i)
		if err := checkPath(field, pattern); err != nil {
			return err
		}
		if _, err := path.Match(pattern, ""); err != nil || strings.Contains(pattern, "**") {
			return errs.Invalid(field, pattern, "a pattern with *, ? and [a-z], each within one directory level")
		}
		if strings.Contains(pattern, "/") && strings.Count(path.Clean(pattern), "/") != strings.Count(path.Clean(f.Path), "/") {
			return errs.Invalid(field, pattern, "a pattern without a slash, or one with as many directory levels as source.file.path")
		}
	}
	return nil
}

func (f *FileSource) validateMultiline() error {
	const field = "source.file.multiline"
	m := f.Multiline
	if m == nil {
		return nil
	}

	err := exactlyOne(field, choice{"start", m.Start != ""}, choice{"continuation", m.Continuation != ""}, choice{"end", m.End != ""})
	if err != nil {
		return err
	}
	pattern := cmp.Or(m.Start, m.Continuation, m.End)
	switch size, err := limits.RegexpSize(pattern); {
	case err != nil:
		return errs.Invalid(field, pattern, fmt.Sprintf("a regular expression in RE2 syntax (%v)", err))
	case size > maxMultilineInstructions:
		return errs.Invalid(field, pattern, fmt.Sprintf("at most %d instructions; use fewer or smaller repetitions", maxMultilineInstructions))
	case f.Format == FormatCSV || f.Delimiter != "":
		return rejected(field, "a row of CSV spans lines by its quotes; remove multiline, or use format lines or jsonl")
	case m.MaxLines != 0 && (m.MaxLines < 2 || m.MaxLines > 100_000):
		return errs.Invalid(field+".max_lines", m.MaxLines, "2 to 100000")
	case m.Timeout != 0 && f.Move != nil:
		return rejected(field+".timeout", "it has no effect with move, which reads only complete files; remove it")
	}
	return checkIdleTime(field+".timeout", m.Timeout)
}

func (f *FileSource) validateMove() error {
	const field = "source.file.move"
	if f.Move == nil {
		return nil
	}

	switch to := path.Clean(f.Move.To); {
	case checkPath(field, to) != nil:
		return errs.Invalid(field+".to", f.Move.To, "a relative path to a directory inside the runtime's directory")
	case path.Dir(f.Path) != "." && matchesPath(path.Dir(f.Path), to):
		return errs.Invalid(field+".to", f.Move.To, "a directory in which source.file.path matches no files")
	}
	return checkIdleTime(field+".settle", f.Move.Settle)
}

func checkIdleTime(field string, d operation.Duration) error {
	if t := time.Duration(d); t != 0 && (t < time.Second || t > time.Hour) {
		return errs.Invalid(field, d, "1s to 1h")
	}
	return nil
}
