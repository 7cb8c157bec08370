package file

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"nekoq/internal/textfile"
	"nekoq/pipelines/internal/rawjson"
)

// maxHeaderBytes limits the start of a CSV file, up to the end of its header.
const maxHeaderBytes = 64 << 10

// maxColumns is that of spreadsheets.
const maxColumns = 16384

var (
	errOpenQuote  = errors.New("a quoted field is not closed; add the closing quote, and write a quote inside a field as two")
	errAfterQuote = errors.New("text follows the closing quote of a field; write a quote inside a field as two, or set delimiter if it is wrong")
	errTooWide    = fmt.Errorf("the row has more than %d fields", maxColumns)
)

// table converts the rows of a CSV file to JSON objects. Package csv does not fit: it changes CRLF
// inside quotes, does not end a row at CR, and cannot tell an incomplete row from a last one.
type table struct {
	delimiter []byte
	keys      [][]byte // `"name":` for each column, or nil if it has no name
	end       int      // offset after the header
	fields    [][]byte // of the latest row
}

// parseHeader reads the start of a file. It returns nil if the header is incomplete.
func parseHeader(head []byte, delimiter string, final bool) (*table, error) {
	t := &table{delimiter: []byte(delimiter)}
	rest := textfile.TrimMark(head)

	// Excel names the delimiter in a line of its own.
	line, n := cutLine(rest)
	if stated, ok := bytes.CutPrefix(bytes.Trim(line, `"`), []byte("sep=")); ok && n > 0 && utf8.RuneCount(stated) == 1 {
		rest = rest[n:]
		if delimiter == "" {
			t.delimiter = bytes.Clone(stated)
		}
	}

	for {
		line, n := cutLine(rest)
		if n == 0 || len(bytes.Trim(line, " \t,;")) > 0 {
			break
		}
		rest = rest[n:]
	}
	if len(rest) == 0 {
		return nil, nil
	}

	if len(t.delimiter) == 0 {
		var err error
		if t.delimiter, err = detectDelimiter(rest, final); err != nil {
			return nil, err
		}
	}
	row, n, err := t.split(rest, final)
	switch {
	case err != nil || n == 0:
		return nil, err
	case !utf8.Valid(row):
		return nil, errNotUTF8
	}

	t.end = len(head) - len(rest) + n
	return t, t.nameColumns()
}

// detectDelimiter returns the common delimiter that splits the header into the most fields.
func detectDelimiter(header []byte, final bool) ([]byte, error) {
	best, tied, columns := ",", "", 1
	for _, candidate := range []string{",", ";", "\t", "|"} {
		t := table{delimiter: []byte(candidate)}
		switch _, n, err := t.split(header, final); {
		case err != nil:
		case n == 0:
			return t.delimiter, nil // the caller finds the header incomplete too
		case len(t.fields) > columns:
			best, tied, columns = candidate, "", len(t.fields)
		case len(t.fields) == columns && columns > 1:
			tied = candidate
		}
	}
	if tied != "" {
		return nil, fmt.Errorf("both %q and %q could separate the fields; set delimiter", best, tied)
	}
	return []byte(best), nil
}

func (t *table) nameColumns() error {
	columns := map[string]int{}
	t.keys = make([][]byte, len(t.fields))
	for i, name := range t.fields {
		if name = bytes.TrimSpace(name); len(name) == 0 {
			continue
		}
		if first, ok := columns[string(name)]; ok {
			return fmt.Errorf("columns %d and %d are both named %q; rename one", first, i+1, name)
		}
		columns[string(name)] = i + 1
		t.keys[i] = append(rawjson.AppendString(nil, name), ':')
	}

	for len(t.keys) > 0 && t.keys[len(t.keys)-1] == nil {
		t.keys = t.keys[:len(t.keys)-1]
	}
	return nil
}

// split reads the first row into t.fields. Its results are those of cutLine. A quote inside an
// unquoted field is text.
func (t *table) split(text []byte, final bool) (row []byte, n int, err error) {
	t.fields = t.fields[:0]
	for at := 0; len(t.fields) < maxColumns; at += len(t.delimiter) {
		var field []byte
		if at < len(text) && text[at] == '"' {
			field, n = cutQuoted(text[at:])
			if n == 0 && final {
				return nil, 0, errOpenQuote
			} else if n == 0 {
				return nil, 0, nil
			}
		} else {
			n = t.fieldLength(text[at:])
			field = text[at : at+n]
		}
		t.fields = append(t.fields, field)
		at += n

		switch rest := text[at:]; {
		case len(rest) == 0 && final:
			return text, at, nil
		case !final && bytes.HasPrefix(t.delimiter, rest):
			return nil, 0, nil
		case rest[0] == '\r' || rest[0] == '\n':
			return text[:at:at], at + 1, nil
		case !bytes.HasPrefix(rest, t.delimiter):
			return nil, 0, errAfterQuote
		}
	}
	return nil, 0, errTooWide
}

func (t *table) fieldLength(text []byte) int {
	for i, c := range text {
		if c == '\r' || c == '\n' || (c == t.delimiter[0] && bytes.HasPrefix(text[i:], t.delimiter)) {
			return i
		}
	}
	return len(text)
}

// cutQuoted returns the value and the length of a quoted field, or 0 if it is not closed.
func cutQuoted(text []byte) (value []byte, n int) {
	for n = 1; ; n++ {
		i := bytes.IndexByte(text[n:], '"')
		if i < 0 {
			return nil, 0
		}
		if n += i + 1; n == len(text) || text[n] != '"' {
			break
		}
	}

	if value = text[1 : n-1]; bytes.IndexByte(value, '"') >= 0 {
		value = bytes.ReplaceAll(value, []byte(`""`), []byte(`"`))
	}
	return value, n
}

// parseRow reads a row. If its quotes are wrong, only its first line is bad, so that a stray quote
// does not take the following rows with it.
func (t *table) parseRow(text []byte, final bool) (e entry) {
	if e.text, e.n, e.err = t.split(text, final); e.err != nil {
		if e.text, e.n = cutLine(text); e.n == 0 && final {
			e.n = len(text)
		}
		return e
	}

	switch {
	case e.n == 0:
	case !slices.ContainsFunc(t.fields, func(field []byte) bool { return len(field) > 0 }),
		len(t.keys) > 1 && len(bytes.TrimSpace(e.text)) == 0:
		e.blank = true
	case !utf8.Valid(e.text):
		e.err = errNotUTF8
	default:
		e.data, e.err = t.object(len(e.text))
	}
	return e
}

func (t *table) object(size int) ([]byte, error) {
	if len(t.fields) < len(t.keys) {
		return nil, fmt.Errorf("the row has %d fields, but the header has %d, separated by %q; add the missing fields",
			len(t.fields), len(t.keys), t.delimiter)
	}

	out := append(make([]byte, 0, size+t.end+5*len(t.keys)+2), '{')
	for i, field := range t.fields {
		switch {
		case i < len(t.keys) && t.keys[i] != nil:
			if len(out) > 1 {
				out = append(out, ',')
			}
			out = rawjson.AppendString(append(out, t.keys[i]...), field)
		case len(field) > 0:
			return nil, fmt.Errorf("field %d has no name in the header, which must be the first row; name the column, remove lines above the header, or quote values that contain %q",
				i+1, t.delimiter)
		}
	}
	return append(out, '}'), nil
}
