package api

import (
	"cmp"
	"path"
	"strings"
	"unicode/utf8"

	"nekoq/services/errs"
)

// The values of FileSource.Format.
const (
	FormatLines = "lines"
	FormatJSONL = "jsonl"
	FormatCSV   = "csv"
)

// FileSource reads files.
type FileSource struct {
	Path      string `json:"path" maxBytes:"4096" doc:"File or glob pattern, relative to the runtime's directory."`
	Format    string `json:"format,omitempty" enum:"lines,jsonl,csv" doc:"Format of the files. By default their extension decides."`
	Delimiter string `json:"delimiter,omitempty" maxBytes:"4" doc:"Field separator of CSV files. By default the header line decides."`
}

func (f *FileSource) validate() error {
	if err := cmp.Or(checkPath("source.file.path", f.Path),
		checkEnum("source.file.format", f.Format, FormatLines, FormatJSONL, FormatCSV)); err != nil {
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
	return nil
}
