package config

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/format"
)

// hashOf returns the hash that identifies a content by its type and bytes.
func hashOf(typ string, b []byte) string {
	h := sha256.New()
	h.Write([]byte(typ))
	h.Write([]byte{0})
	h.Write(b)
	return hex.EncodeToString(h.Sum(nil))
}

// describeContent checks a content's size and type name, and returns its metadata. It does not parse the content.
func (s *Service) describeContent(typ string, b []byte) (api.Content, error) {
	c := api.Content{Type: typ, Size: len(b)}
	if int64(len(b)) > s.cfg.Load().MaxContentBytes {
		return c, errs.New(errs.TooLarge, "content: %d bytes exceeds the limit config.max_content_bytes = %d",
			len(b), s.cfg.Load().MaxContentBytes).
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

func badContent(typ string, err error) error {
	text := fmt.Sprintf("%.4000s", err) // the error may quote the whole content
	return errs.New(errs.InvalidArgument, "content: not valid %s: %s", typ, text).
		With(errs.Detail{Field: "content", Limit: "valid " + typ, Help: text})
}

// validateContent checks that a content is valid for its type, and matches schema unless that is nil.
func validateContent(ctx context.Context, typ string, b []byte, schema jsonSchema) error {
	isJSON := typ == api.JSON && json.Valid(b)
	switch {
	case schema == nil && (typ == api.Text || isJSON):
		return nil
	case typ == api.Text:
		return errs.New(errs.InvalidArgument,
			"content_type: text content cannot be validated against a schema; use json, yaml, toml or properties").
			With(errs.Detail{Field: "content_type", Value: typ, Limit: "json, yaml, toml or properties, because the item has a schema"})
	}

	scratch := memory.NewScratch(ctx)
	defer scratch.Release()
	if isJSON {
		return schema.checkJSON(ctx, scratch, b)
	}

	v, err := format.ParseWithin(scratch, typ, b)
	if _, unchecked := errors.AsType[*errs.Error](err); unchecked {
		return err
	}
	if err != nil {
		return badContent(typ, err)
	}
	if schema == nil {
		return nil
	}
	return schema.checkValue(ctx, scratch, typ, v)
}
