// Package keyfile reads and writes the file of "nekoq kv export", whose format the portal shares. It also
// reads the output of "consul kv export".
//
// It holds no state. Only the command line imports it.
package keyfile

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"nekoq/internal/jsonerr"
	"nekoq/internal/textfile"
	"nekoq/warehouse/config/format"
)

// MaxBytes limits a file, which is held in memory.
const MaxBytes = 64 << 20

// Key is a key of a file.
type Key struct {
	Name, Value []byte
	Flags       *uint64 // Consul's flags, if the file has them
	Leased      bool
}

// entry is a key in our format, of which Consul's is a subset.
type entry struct {
	Key      string  `json:"key,omitempty"`
	KeyBytes []byte  `json:"key_base64,omitempty"`
	Text     *string `json:"text,omitempty"`
	Value    []byte  `json:"value,omitempty"`
	Flags    *uint64 `json:"flags,omitempty"`
	Leased   bool    `json:"leased,omitempty"`
}

// Encode returns k as one line of JSON, in which only what is not text is base64.
func (k *Key) Encode() []byte {
	e := entry{KeyBytes: k.Name, Value: k.Value, Flags: k.Flags, Leased: k.Leased}
	if utf8.Valid(k.Name) {
		e.Key = string(k.Name)
		e.KeyBytes = nil
	}
	if utf8.Valid(k.Value) && !bytes.ContainsRune(k.Value, 0) {
		e.Text = new(string(k.Value))
		e.Value = nil
	}
	line, _ := json.Marshal(e) // cannot fail for these field types
	return line
}

// Join returns the file that consists of encoded keys.
func Join(revision uint64, lines [][]byte) []byte {
	return fmt.Appendf(nil, "{\"revision\": %d, \"keys\": [\n%s\n]}\n", revision, bytes.Join(lines, []byte(",\n")))
}

// Parse checks a whole file, and returns its keys sorted by name.
func Parse(file []byte) ([]Key, error) {
	text, err := format.FileText(file)
	if err != nil {
		return nil, err
	}

	var doc struct{ Keys json.RawMessage }
	err = json.Unmarshal(text, &doc)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return nil, fmt.Errorf("invalid JSON at %s: %w", textfile.PlaceOf(text, jsonerr.Offset(syntax, text)), err)
	}
	if err := checkLossless(text); err != nil {
		return nil, err
	}

	switch {
	case isList(text):
		return parseList(text)
	case isList(doc.Keys):
		return parseList(doc.Keys)
	}
	return nil, errors.New(`want the output of "nekoq kv export" or "consul kv export"; for etcd, use "nekoq migrate etcd"`)
}

// checkLossless rejects valid JSON that decoding would change silently: it keeps only the last of repeated fields,
// and replaces half a surrogate pair.
func checkLossless(text []byte) error {
	_, err := jsontext.NewDecoder(bytes.NewBuffer(text)).ReadValue()
	syntax, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok {
		return err
	}

	place := textfile.PlaceOf(text, int(syntax.ByteOffset))
	if errors.Is(err, jsontext.ErrDuplicateName) {
		return fmt.Errorf("%s: field %.64q appears twice in one object; remove one", place, syntax.JSONPointer.LastToken())
	}
	return fmt.Errorf(`%s: a string is not valid Unicode; use "key_base64" or "value" for binary data`, place)
}

func isList(text []byte) bool { return bytes.HasPrefix(bytes.TrimSpace(text), []byte("[")) }

// parseList decodes a JSON list, whose syntax is valid.
func parseList(list []byte) (keys []Key, err error) {
	dec := json.NewDecoder(bytes.NewReader(list))
	_, _ = dec.Token() // the opening bracket
	for dec.More() {
		key, err := decodeEntry(dec)
		if corrupt, ok := errors.AsType[base64.CorruptInputError](err); ok {
			err = corrupt // encoding/json wraps it in a type error, although a string is the right type
		}
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			err = fmt.Errorf("unexpected %.64s in field %q", wrong.Value, wrong.Field)
		}
		if err != nil {
			return nil, fmt.Errorf("entry %d, key %.200q: %w", len(keys)+1, key.Name, err)
		}
		keys = append(keys, key)
	}

	slices.SortFunc(keys, func(a, b Key) int { return bytes.Compare(a.Name, b.Name) })
	for i := 1; i < len(keys); i++ {
		if bytes.Equal(keys[i-1].Name, keys[i].Name) {
			return nil, fmt.Errorf("key %.200q appears twice", keys[i].Name)
		}
	}
	return keys, nil
}

func decodeEntry(dec *json.Decoder) (Key, error) {
	var e entry
	dec.DisallowUnknownFields()
	err := dec.Decode(&e)
	key := Key{Name: append(e.KeyBytes, e.Key...), Value: e.Value, Flags: e.Flags, Leased: e.Leased}

	switch {
	case err != nil:
		return key, err
	case (e.Key == "") == (len(e.KeyBytes) == 0):
		return key, errors.New(`want either "key" or "key_base64"`)
	case (e.Text == nil) == (e.Value == nil):
		return key, errors.New(`want either "text", or "value" in base64`)
	case e.Text != nil:
		key.Value = []byte(*e.Text)
	}
	return key, nil
}
