// Package format reads files as editors and other programs save them: contents of configuration
// items (json, yaml, toml and properties), job files, settings and zip files.
//
// It owns what their bytes mean, for the server that checks them and for the client that decodes
// them. Each text is measured before it is parsed, and rejected if it would take too much memory. The
// package holds no state. The domain, the client, the settings and the command line import it.
package format

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/warehouse/config/api"
)

// TypeOf is the content type that the ending of a key or file name says.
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

// Parse reads a content as its type says, into the shapes that JSON has. Text gives nil.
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

// parseJSON keeps numbers as they are written.
func parseJSON(b []byte) (v any, err error) {
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.UseNumber()
	if err = dec.Decode(&v); err == nil {
		if _, err = dec.Token(); errors.Is(err, io.EOF) {
			return v, nil
		}
	}

	// Where it breaks off is said only by what reads the whole.
	var whole json.RawMessage
	if at, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(b, &whole)); ok {
		return nil, fmt.Errorf("%s: %w", api.PlaceOf(b, min(max(int(at.Offset)-1, 0), len(b))), at)
	}
	return nil, err
}

// Decode reads a content into what to points to: by the tags json, yaml, toml or
// properties into a struct.
func Decode(typ string, b []byte, to any) error {
	// A node has accepted the content, so an estimate from above must not fail it in a small process.
	mem := &fixedBudget{limit: maxParseBytes}
	switch typ {
	case api.JSON:
		return json.Unmarshal(b, to)
	case api.YAML:
		return decodeYAML(b, to, mem)
	case api.TOML:
		return decodeTOML(b, to, mem)
	case api.Properties:
		p, err := loadProperties(b, mem)
		if err != nil {
			return err
		}
		if m, ok := to.(*map[string]string); ok {
			*m = p.Map()
			return nil
		}
		return p.Decode(to)
	}
	return errs.Invalid("content_type", typ, "json, yaml, toml or properties")
}
