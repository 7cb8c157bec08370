package httpapi

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/validation"

	"nekoq/services/errs"
)

// msgMissingField is the Limit of an error detail for a missing value.
const msgMissingField = "required field is missing"

// cappedRegistry limits the work of huma's validator, which cannot be stopped. After errs.MaxFindings
// errors, it resolves every reference to a schema that accepts anything.
type cappedRegistry struct {
	huma.Registry
	result   huma.ValidateResult
	examined int // number of errors that violations has already filtered
}

var acceptAnything = &huma.Schema{}

func (r *cappedRegistry) SchemaFromRef(ref string) *huma.Schema {
	if len(r.violations()) >= errs.MaxFindings {
		return acceptAnything
	}
	return r.Registry.SchemaFromRef(ref)
}

// violations returns the errors so far. It drops those about empty byte fields: huma rejects "", although
// that is valid base64.
func (r *cappedRegistry) violations() []error {
	added := slices.DeleteFunc(r.result.Errors[r.examined:], func(err error) bool {
		d := err.(*huma.ErrorDetail)
		return d.Message == validation.MsgExpectedBase64String && d.Value == ""
	})
	r.examined += len(added)
	r.result.Errors = r.result.Errors[:r.examined]
	return r.result.Errors
}

// validate checks a value of a request against its schema.
func (b *binding) validate(schema *huma.Schema, location string, value any) []error {
	r := &cappedRegistry{Registry: b.srv.api.Components.Schemas}
	huma.Validate(r, schema, huma.NewPathBuffer([]byte(location), len(location)), huma.ModeWriteToServer, value, &r.result)
	return r.violations()
}

// validationError combines the first errs.MaxFindings errors of huma's validator into one error, with the
// field, value and limit of each.
func (b *binding) validationError(list ...error) *errs.Error {
	isUnknown := func(err error) bool { return err.(*huma.ErrorDetail).Message == validation.MsgUnexpectedProperty }
	code := errs.InvalidArgument
	if slices.ContainsFunc(list, isUnknown) {
		code = errs.UnknownField
	}

	// Report unknown fields first, because a missing field is often just misspelt.
	var details []errs.Detail
	var messages []string
	for _, unknown := range []bool{true, false} {
		for _, err := range list {
			if isUnknown(err) != unknown || len(details) == errs.MaxFindings {
				continue
			}
			d := b.detailOf(err.(*huma.ErrorDetail))
			details = append(details, d)
			if unknown {
				messages = append(messages, unknownText(d))
			} else {
				messages = append(messages, invalidText(d))
			}
		}
	}

	e := errs.New(code, "%s", strings.Join(messages, "; "))
	e.Details = details
	return e
}

func invalidText(d errs.Detail) string {
	if d.Value == "" {
		return d.Field + ": " + d.Limit
	}
	return fmt.Sprintf("%s: %q is not valid: %s", d.Field, truncate(d.Value), d.Limit)
}

func unknownText(d errs.Detail) string {
	if d.Help == "" {
		return d.Field + ": unknown field"
	}
	return d.Field + ": unknown field; " + d.Help
}

// detailOf converts a validator error to an error detail. It strips the prefix from a location such as
// "body.items[3].tags", and suggests the nearest name for an unknown field.
func (b *binding) detailOf(d *huma.ErrorDetail) errs.Detail {
	field := d.Location
	for _, prefix := range []string{"path.", "query.", "header.", "body."} {
		if rest, ok := strings.CutPrefix(field, prefix); ok {
			field = rest
			break
		}
	}

	det := errs.Detail{Field: field, Limit: rephraseExpectation(d.Message)}
	if name, ok := strings.CutPrefix(d.Message, "expected required property "); ok {
		name = strings.TrimSuffix(name, " to be present")
		if field == "body" {
			det.Field = name
		} else {
			det.Field = field + "." + name
		}
		det.Limit = msgMissingField
		return det
	}

	if d.Message == validation.MsgUnexpectedProperty {
		parent, name := "", field
		if i := strings.LastIndexByte(field, '.'); i >= 0 {
			parent, name = field[:i], field[i+1:]
		}
		known := b.propertiesAt(parent)
		det.Limit = ""
		if near := errs.Nearest(name, known); near != "" {
			det.Help = "did you mean " + near + "?"
		} else if len(known) > 0 {
			det.Help = "valid fields are " + strings.Join(known, ", ")
		}
		return det
	}

	det.Value = valueText(d.Value)
	return det
}

// rephraseExpectation rewrites the validator's "expected …" as "want …", the wording of errs.Invalid.
func rephraseExpectation(message string) string {
	if rest, ok := strings.CutPrefix(message, "expected "); ok {
		return "want " + strings.TrimPrefix(rest, "string to be ")
	}
	return message
}

func valueText(v any) string {
	switch v := v.(type) {
	case nil:
		return ""
	case string:
		return v
	}
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Sprint(v)
	}
	return string(b)
}

// propertiesAt returns the sorted property names of the body's schema at a path such as "items[3].tags".
func (b *binding) propertiesAt(path string) []string {
	registry, s := b.srv.api.Components.Schemas, b.body
	if path != "" {
		for seg := range strings.SplitSeq(path, ".") {
			name, _, isItem := strings.Cut(seg, "[")
			if s = resolve(registry, s.Properties[name]); s != nil && isItem {
				s = resolve(registry, s.Items)
			}
			if s == nil {
				return nil
			}
		}
	}
	return slices.Sorted(maps.Keys(s.Properties))
}

// resolve follows references until it reaches a schema's definition.
func resolve(registry huma.Registry, s *huma.Schema) *huma.Schema {
	for s != nil && s.Ref != "" {
		s = registry.SchemaFromRef(s.Ref)
	}
	return s
}
