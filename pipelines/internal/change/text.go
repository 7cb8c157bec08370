package change

import (
	"bytes"
	"encoding/base64"
	"errors"
	"unicode/utf8"

	"nekoq/pipelines/internal/rawjson"
)

var errEscape = errors.New("a string has an escape sequence that is not a Unicode character")

// AppendString appends text as a JSON string. If the text is not valid UTF-8, it appends nothing
// and returns false.
func AppendString(b, text []byte) (_ []byte, ok bool) {
	if !utf8.Valid(text) {
		return b, false
	}
	return rawjson.AppendString(b, text), true
}

// AppendBytes appends bytes as a JSON string in base64.
func AppendBytes(b, data []byte) []byte {
	return append(base64.StdEncoding.AppendEncode(append(b, '"'), data), '"')
}

// Text returns the content of a JSON string, and any other JSON value as it is. The result may share
// memory with the value. Unlike encoding/json, it rejects half a surrogate pair.
func Text(value []byte) ([]byte, error) {
	if len(value) < 2 || value[0] != '"' {
		return value, nil
	}
	rest := value[1 : len(value)-1]
	if bytes.IndexByte(rest, '\\') < 0 {
		return rest, nil
	}

	text, ok := rawjson.Unquote(rest)
	if !ok {
		return nil, errEscape
	}
	return text, nil
}
