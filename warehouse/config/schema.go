package config

import (
	"context"
	"encoding/json"
	"fmt"

	"nekoq/services/auth"
	"nekoq/services/memory"
	"nekoq/services/sandbox"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/schema"
)

// jsonSchema is the text of an item's JSON Schema, or nil for none.
type jsonSchema []byte

// newSchema rejects a text that is not a valid JSON Schema.
func newSchema(ctx context.Context, text []byte) (jsonSchema, error) {
	return text, schema.Check(withSandboxOwner(ctx), text)
}

// withSandboxOwner charges sandbox time to the caller, so that one user's schemas cannot starve other users.
func withSandboxOwner(ctx context.Context) context.Context {
	return sandbox.WithOwner(ctx, "user "+auth.FromContext(ctx).Name)
}

// checkJSON rejects a valid JSON text that does not match the schema.
func (s jsonSchema) checkJSON(ctx context.Context, scratch *memory.Scratch, b []byte) error {
	if err := scratch.Grow(len(s) + len(b)); err != nil { // the request to the sandbox is a copy
		return err
	}
	return schema.Validate(withSandboxOwner(ctx), s, b)
}

// checkValue rejects a parsed content that does not match the schema.
func (s jsonSchema) checkValue(ctx context.Context, scratch *memory.Scratch, typ string, v any) error {
	b, err := toJSON(scratch, typ, v)
	if err != nil {
		return err
	}
	return s.checkJSON(ctx, scratch, b)
}

// toJSON encodes a parsed content.
func toJSON(scratch *memory.Scratch, typ string, v any) ([]byte, error) {
	if typ == api.YAML && memory.SizeOf(v) > 2*api.MaxContent {
		return nil, badContent(typ, fmt.Errorf("exceeds %d bytes with its aliases expanded", 2*api.MaxContent))
	}
	if err := scratch.Grow(3 * jsonSize(v)); err != nil { // the buffer doubles, and is then copied
		return nil, err
	}

	b, err := json.Marshal(v)
	if err != nil {
		return nil, badContent(typ, fmt.Errorf("cannot be converted to JSON: %w", err))
	}
	return b, nil
}

// jsonSize estimates the length of a parsed content as JSON, in which one byte can take six.
func jsonSize(v any) int {
	size := 8
	switch v := v.(type) {
	case string:
		size += len(v)
		for _, r := range v {
			if r < ' ' || r == '<' || r == '>' || r == '&' || r == '\ufffd' {
				size += 5
			}
		}
	case []any:
		for _, item := range v {
			size += jsonSize(item)
		}
	case []map[string]any:
		for _, item := range v {
			size += jsonSize(item)
		}
	case map[string]any:
		for key, value := range v {
			size += jsonSize(key) + jsonSize(value)
		}
	}
	return size
}
