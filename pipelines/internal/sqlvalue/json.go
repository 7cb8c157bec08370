package sqlvalue

import (
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strconv"

	"nekoq/pipelines/internal/change"
)

// tokens yields the strings, numbers, braces and colons of a document. It validates nothing, which makes
// it cheap enough for every value that is written.
func tokens(document []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for start, end := 0, 1; start < len(document); start, end = end, end+1 {
			switch c := document[start]; {
			case c == '"':
				for ; end < len(document) && document[end] != '"'; end++ {
					if document[end] == '\\' {
						end++
					}
				}
				end = min(end+1, len(document))
			case c == '-' || c-'0' <= 9:
				for end < len(document) && isInNumber(document[end]) {
					end++
				}
			case c != '{' && c != '}' && c != ':':
				continue
			}
			if !yield(document[start:end]) {
				return
			}
		}
	}
}

func isInNumber(c byte) bool {
	return c-'0' <= 9 || c == '.' || c == 'e' || c == 'E' || c == '+' || c == '-'
}

// checkNames rejects a document in which an object repeats a name.
func checkNames(document []byte) error {
	names := make([][]byte, 0, 16) // of the open objects
	starts := make([]int, 0, 8)    // of each open object in names
	var previous []byte
	for token := range tokens(document) {
		switch last := len(starts) - 1; {
		case token[0] == '{':
			starts = append(starts, len(names))
		case token[0] == ':':
			name, err := change.Text(previous)
			if err != nil {
				return err
			}
			names = append(names, name)
		case token[0] == '}' && last >= 0:
			own := names[starts[last]:]
			slices.SortFunc(own, bytes.Compare)
			for i := 1; i < len(own); i++ {
				if bytes.Equal(own[i-1], own[i]) {
					return fmt.Errorf("it repeats the name %.40q, and the column would keep one value: use a text column", own[i])
				}
			}
			names, starts = names[:starts[last]], starts[:last]
		}
		previous = token
	}
	return nil
}

// CheckJSONNumbers rejects a document with a number that is neither a 64-bit integer nor a double.
func CheckJSONNumbers(document []byte) error {
	for token := range tokens(document) {
		if (token[0] != '-' && token[0]-'0' > 9) || fitsFloat(token, 64) {
			continue
		}
		_, signed := strconv.ParseInt(string(token), 10, 64)
		if _, unsigned := strconv.ParseUint(string(token), 10, 64); signed != nil && unsigned != nil {
			return fmt.Errorf("its number %.40s would be rounded to a double: use a text column", token)
		}
	}
	return nil
}

// canonicalJSON returns a document with sorted members and one spelling for each string and number. It
// keeps the members whose name repeats.
func canonicalJSON(document []byte) []byte {
	if !json.Valid(document) {
		return document
	}
	d := json.NewDecoder(bytes.NewReader(document))
	d.UseNumber()
	return nextCanonical(d)
}

func nextCanonical(d *json.Decoder) []byte {
	token, _ := d.Token() // the document is valid
	switch token := token.(type) {
	case json.Number:
		plain, _ := Plain([]byte(token))
		return plain
	case json.Delim:
		var parts [][]byte
		for d.More() {
			part := nextCanonical(d)
			if token == '{' {
				part = append(append(part, ':'), nextCanonical(d)...)
			}
			parts = append(parts, part)
		}
		if token == '{' {
			slices.SortFunc(parts, bytes.Compare)
		}
		end, _ := d.Token()
		return fmt.Appendf(nil, "%v%s%v", token, bytes.Join(parts, []byte(",")), end)
	}
	scalar, _ := json.Marshal(token)
	return scalar
}
