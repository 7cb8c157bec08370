// Package format parses files as editors and other programs save them: contents of configuration items
// (JSON, YAML, TOML and properties), job files, settings and zip files.
//
// The server that validates a content and the client that decodes it share this package, so they agree on
// its meaning. Each text is measured before it is parsed, and rejected if it would take too much memory.
// The package holds no state.
package format

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"nekoq/internal/jsonerr"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/warehouse/config/api"
)

// TypeOf returns the content type that the extension of a key or file name implies.
func TypeOf(name string) string {
	switch strings.ToLower(path.Ext(name)) {
	case ".json":
		return api.JSON
	case ".yaml", ".yml":
		return api.YAML
	case ".toml":
		return api.TOML
	case ".properties":
		return api.Properties
	}
	return api.Text
}

// Parse parses a content into JSON-like maps, slices and scalars. It returns nil for the type text.
func Parse(typ string, b []byte) (any, error) { return parse(typ, b, processBudget()) }

// ParseWithin is Parse for a request. It reserves its memory in scratch, which the caller releases when
// it drops the value. An *errs.Error means that the content was not parsed, and any other that it is invalid.
func ParseWithin(scratch *memory.Scratch, typ string, b []byte) (any, error) {
	if err := checkValues(b); err != nil {
		return nil, err
	}
	return parse(typ, b, scratch)
}

func parse(typ string, b []byte, mem budget) (any, error) {
	switch typ {
	case api.JSON:
		if err := mem.Grow(measureJSON(b)); err != nil {
			return nil, err
		}
		return parseJSON(b)
	case api.YAML:
		return parseYAML(b, mem)
	case api.TOML:
		return parseTOML(b, mem)
	case api.Properties:
		p, err := loadProperties(b, mem)
		if err != nil {
			return nil, err
		}
		v := make(map[string]any, p.Len())
		for key, value := range p.Map() {
			v[key] = value
		}
		return v, nil
	}
	return nil, nil
}

// parseJSON parses exactly one value. Numbers become json.Number, so they keep their spelling.
func parseJSON(b []byte) (v any, err error) {
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.UseNumber()
	if err = dec.Decode(&v); err == nil {
		if _, err = dec.Token(); errors.Is(err, io.EOF) {
			return v, nil
		}
	}

	// Parse again with Unmarshal, which reports the position of every syntax error.
	var whole json.RawMessage
	if syntaxErr, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(b, &whole)); ok {
		return nil, fmt.Errorf("%s: %w", api.PlaceOf(b, jsonerr.Offset(syntaxErr, b)), syntaxErr)
	}
	return nil, err
}

// Decode decodes a content into the value that dst points to. Struct fields are matched by the tag of the
// content type: json, yaml, toml or properties.
func Decode(typ string, b []byte, dst any) error {
	// A node has accepted the content, so a pessimistic estimate must not reject it in a client with little memory.
	mem := &fixedBudget{limit: maxParseBytes}
	switch typ {
	case api.JSON:
		return json.Unmarshal(b, dst)
	case api.YAML:
		return decodeYAML(b, dst, mem)
	case api.TOML:
		return decodeTOML(b, dst, mem)
	case api.Properties:
		p, err := loadProperties(b, mem)
		if err != nil {
			return err
		}
		if m, ok := dst.(*map[string]string); ok {
			*m = p.Map()
			return nil
		}
		return p.Decode(dst)
	}
	return errs.Invalid("content_type", typ, "json, yaml, toml or properties")
}
