package config

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"nekoq/services/errs"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/format"
)

// hashOf is what tells two contents apart, type and bytes.
func hashOf(typ string, b []byte) string {
	h := sha256.New()
	h.Write([]byte(typ))
	h.Write([]byte{0})
	h.Write(b)
	return hex.EncodeToString(h.Sum(nil))
}

// describe checks what can be told from a content alone.
func (s *Service) describe(typ string, b []byte) (api.Content, error) {
	c := api.Content{Type: typ, Size: len(b)}
	if int64(len(b)) > s.cfg.Load().MaxContentBytes {
		return c, errs.New(errs.TooLarge, "content: %d bytes: the limit is config.max_content_bytes = %d", len(b), s.cfg.Load().MaxContentBytes).
			With(errs.Detail{Field: "content", Value: itoa(len(b)), Limit: itoa(s.cfg.Load().MaxContentBytes) + " bytes"})
	}
	switch typ {
	case api.Text, api.JSON, api.YAML, api.TOML, api.Properties:
	default:
		return c, errs.Invalid("content_type", typ, "one of "+strings.Join(api.Types(), ", "))
	}
	c.Hash, c.Refs = hashOf(typ, b), api.HasReferences(b)
	return c, nil
}

// viaJSON brings a value into the shapes that JSON has.
func viaJSON(v any) (any, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("it has no JSON form: %w", err)
	}
	return jsonschema.UnmarshalJSON(bytes.NewReader(b))
}

func badContent(typ string, err error) error {
	return errs.New(errs.InvalidArgument, "content: it is not valid %s: %s", typ, err).
		With(errs.Detail{Field: "content", Limit: "valid " + typ, Help: err.Error()})
}

// noRemote keeps schemas from reading files and from calling other servers.
type noRemote struct{}

func (noRemote) Load(url string) (any, error) {
	return nil, fmt.Errorf("%q: a schema refers to nothing outside of itself", url)
}

func compile(schema []byte) (*jsonschema.Schema, error) {
	bad := func(err error) error {
		return errs.New(errs.InvalidArgument, "schema: it is not a valid JSON Schema: %s", err).
			With(errs.Detail{Field: "schema", Limit: "a JSON Schema without references to other documents", Help: err.Error()})
	}

	doc, err := format.Parse(api.JSON, schema)
	if err != nil {
		return nil, bad(err)
	}

	c := jsonschema.NewCompiler()
	c.UseLoader(noRemote{})
	const name = "nekoq:schema"
	if err := c.AddResource(name, doc); err != nil {
		return nil, bad(errors.New(schemaText(err)))
	}

	out, err := c.Compile(name)
	if err != nil {
		return nil, bad(errors.New(schemaText(err)))
	}
	return out, nil
}

// schemaText leaves of an error of the schema's library what tells the place and the
// mistake.
func schemaText(err error) string {
	if bad, ok := errors.AsType[*jsonschema.SchemaValidationError](err); ok {
		err = bad.Err
	}
	text := strings.TrimSpace(err.Error())
	if _, ok := errors.AsType[*jsonschema.ValidationError](err); ok {
		_, text, _ = strings.Cut(text, "\n") // the first line names the schema only
		text = strings.TrimPrefix(strings.TrimSpace(text), "- ")
	}
	return strings.ReplaceAll(text, "nekoq:schema#", "the schema")
}

// fits checks a content against its type and, with schema, against that.
func fits(typ string, b []byte, schema *jsonschema.Schema) error {
	v, err := format.Parse(typ, b)
	if err != nil {
		return badContent(typ, err)
	}

	if schema == nil {
		return nil
	}
	if typ == api.Text {
		return errs.New(errs.InvalidArgument, "content_type: a content of type text fits no schema: want json, yaml, toml or properties").
			With(errs.Detail{Field: "content_type", Value: typ, Limit: "json, yaml, toml or properties, since the item has a schema"})
	}

	if v, err = viaJSON(v); err != nil {
		return badContent(typ, err)
	}
	if err := schema.Validate(v); err != nil {
		text := schemaText(err)
		return errs.New(errs.InvalidArgument, "content: it does not fit the item's schema: %s", text).
			With(errs.Detail{Field: "content", Limit: "what the item's schema allows", Help: text})
	}
	return nil
}
