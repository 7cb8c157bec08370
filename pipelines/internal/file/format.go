package file

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"nekoq/internal/textfile"
	"nekoq/pipelines/api"
)

// format is stored in positions.
type format uint8

const (
	formatLines format = iota
	formatJSONL
	formatCSV
)

var (
	formats    = map[string]format{api.FormatLines: formatLines, api.FormatJSONL: formatJSONL, api.FormatCSV: formatCSV}
	extensions = map[string]format{"jsonl": formatJSONL, "ndjson": formatJSONL, "json": formatJSONL, "csv": formatCSV, "tsv": formatCSV}
)

// formatOf returns the format of a file. It looks past the suffix of a rotated one, as in a.csv.1.
func formatOf(spec *api.FileSource, name string) format {
	if spec.Format != "" {
		return formats[spec.Format]
	}
	for _, extension := range slices.Backward(strings.Split(strings.ToLower(path.Base(name)), ".")[1:]) {
		if f, ok := extensions[extension]; ok {
			return f
		}
	}
	return formatLines
}

// checkEncoding rejects a file that is not text in UTF-8, such as UTF-16 or an archive, by the NUL bytes that
// are scattered over it. Text may have padding at its start, and one gap, as a crash leaves in a log.
func checkEncoding(head []byte) error {
	text := bytes.TrimLeft(head, "\x00")
	line, _ := cutLine(text)
	if !utf8.Valid(line) { // then its end may be no line end either
		line = text
	}

	_, afterGap, _ := bytes.Cut(line, []byte{0})
	if bytes.ContainsRune(bytes.TrimLeft(afterGap, "\x00"), 0) {
		return errors.New("the file is not text in UTF-8, but has NUL bytes; save it as UTF-8, unpack it, or exclude it")
	}
	return nil
}

var (
	errNotUTF8 = errors.New("the text is not valid UTF-8; if the file has another encoding, such as Windows-1252, save it as UTF-8")
	errTooLong = fmt.Errorf("the record is longer than the limit of %d MiB; split it", api.MaxRecordBytes>>20)
)

// cutLine returns the first line, and its length with the CR or LF that ends it. The length is 0 if
// there is no line end. The LF of a CRLF is left to the caller, since it may not be written yet.
func cutLine(text []byte) (line []byte, n int) {
	// Searching by windows keeps a file without any LF from taking quadratic time.
	const window = 1024
	for from := 0; from < len(text); from += window {
		part := text[from:min(from+window, len(text))]
		end := bytes.IndexByte(part, '\n')
		if end >= 0 {
			part = part[:end]
		}
		if cr := bytes.IndexByte(part, '\r'); cr >= 0 {
			end = cr
		}
		if end >= 0 {
			return text[: from+end : from+end], from + end + 1
		}
	}
	return text, 0
}

func hasLineEnd(text []byte) bool {
	_, n := cutLine(text)
	return n > 0
}

// countLineEnds counts CR, LF and CRLF.
func countLineEnds(text []byte) int64 {
	return int64(bytes.Count(text, []byte("\n")) + bytes.Count(text, []byte("\r")) - bytes.Count(text, []byte("\r\n")))
}

// isJSON reports whether UTF-8 text is one JSON value. gjson is several times faster than package
// json, but does not limit its recursion.
func isJSON(text []byte) bool {
	const maxDepth = 10000 // of package json
	if len(text) > maxDepth {
		return json.Valid(text)
	}
	return gjson.ValidBytes(text)
}

func checkJSON(line []byte) error {
	if isJSON(line) {
		return nil
	}
	return fmt.Errorf("the line is not one JSON value (%v); write one value on each line, as `jq -c` does",
		json.Unmarshal(line, new(json.RawMessage)))
}

// entry is a line, or a row of CSV.
type entry struct {
	text  []byte // without its line end
	n     int    // bytes that it takes in the file; 0 if it is incomplete
	data  []byte
	blank bool // it is no record
	err   error
}

// parseLine reads a line of text or JSON. If final is set, nothing follows the text.
func parseLine(f format, text []byte, final bool) (e entry) {
	if e.text, e.n = cutLine(text); e.n == 0 && final {
		e.n = len(text)
	}
	if e.n > 0 {
		e.decode(f)
	}
	return e
}

// decode checks text or JSON, and sets the data.
func (e *entry) decode(f format) {
	e.data = e.text
	switch {
	case !utf8.Valid(e.text):
		e.err = errNotUTF8
	case f == formatJSONL:
		e.data = bytes.Trim(textfile.TrimMark(e.text), " \t\r\n")
		if e.blank = len(e.data) == 0; !e.blank {
			e.err = checkJSON(e.data)
		}
	}
}
