package config

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/state"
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
	c.Hash = hashOf(typ, b)
	c.Refs = api.HasReferences(b)
	c.Filters = c.Refs && hasFilters(b)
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

	v, err := parseContent(scratch, typ, b)
	if err != nil || schema == nil {
		return err
	}
	return schema.checkValue(ctx, scratch, typ, v)
}

// parseContent rejects a content that is not valid for its type.
func parseContent(scratch *memory.Scratch, typ string, b []byte) (any, error) {
	v, err := format.ParseWithin(scratch, typ, b)
	if _, unchecked := errors.AsType[*errs.Error](err); unchecked {
		return nil, err
	}
	if err != nil {
		return nil, badContent(typ, err)
	}
	return v, nil
}

// checkContent rejects a content that is invalid for its type, does not match the item's schema, or has a
// fatal reference problem.
//
// The content is validated with its references expanded. If some cannot be resolved yet, it is enough
// that the unexpanded content is valid for its type. A reference to a secret that the caller may not read
// stays unresolved.
func (s *Service) checkContent(ctx context.Context, v *state.View, a api.Address, c api.Content, b []byte, pendingBatch candidates) error {
	row, known := indexOf(v).Item(a)
	schema, err := s.schemaOf(v, row, known)
	if err != nil {
		return err
	}

	if c.Secret && !s.callerSecretAccess(ctx)(a) {
		if schema != nil {
			return errSchemaOnSecret(a)
		}
		return nil // its type was checked when it was written
	}
	err = s.checkWithSchema(ctx, v, a, c, b, schema, pendingBatch)
	if c.Secret {
		return withoutDetails(err)
	}
	return err
}

// checkWithSchema does the work of checkContent for a given schema, which may be nil.
func (s *Service) checkWithSchema(
	ctx context.Context, v *state.View, a api.Address, c api.Content, b []byte, schema jsonSchema, pendingBatch candidates,
) error {
	res := s.newResolver(ctx, v, &api.Client{})
	if !c.Refs {
		return validateContent(ctx, c.Type, b, schema)
	}

	// The gate has not seen a stored content, whose references may have been written by another user.
	if err := auth.Ask(ctx, s.auth, needsOfContent(a, c, b)); err != nil {
		return err
	}

	defer res.scratch.Release()
	res.mayReadSecret = s.callerSecretAccess(ctx)
	res.pending, res.pendingBatch = &selection{address: a, content: c, bytes: b}, pendingBatch
	resolved, problems, err := res.resolve(a.Area, res.pending)
	if err != nil {
		return err
	}
	for _, p := range problems {
		if p.fatal != "" {
			return errs.New(errs.InvalidArgument, "content: %s", p.text).With(errs.Detail{Field: "content", Help: p.text})
		}
	}

	err = validateContent(ctx, c.Type, resolved, schema)
	if err != nil && !errs.Has(err, errs.InvalidArgument) {
		return err // validation could not run
	}
	if err != nil && len(problems) > 0 && validateContent(ctx, c.Type, b, nil) == nil {
		return nil // it may become valid once the missing items exist
	}
	if err != nil && res.denied != nil {
		return badContent(c.Type,
			fmt.Errorf("validated with the reference to %[1]s unresolved, because you may not read secret/%[1]s", res.denied.Path()))
	}
	if res.sawSecret {
		err = withoutDetails(err)
	}
	if err == nil {
		return nil
	}

	explained := *errs.From(err)
	explained.Message += "; " + res.blameReferences(a.Area, res.pending)
	return &explained
}
