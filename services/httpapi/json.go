package httpapi

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/gin-gonic/gin"

	"github.com/danielgtaylor/huma/v2"

	"nekoq/internal/jsonerr"
	"nekoq/services/errs"
	"nekoq/services/internal/shape"
	"nekoq/services/operation"
)

const jsonType = "application/json"

// unmarshalJSON decodes body into v. It rejects invalid UTF-8, which encoding/json would replace, so that
// a name is never changed silently.
func unmarshalJSON(body []byte, v any) error {
	reason := "not valid UTF-8"
	if utf8.Valid(body) {
		err := json.Unmarshal(body, v)
		if err == nil {
			return nil
		}
		if _, isBase64 := errors.AsType[base64.CorruptInputError](err); isBase64 {
			return invalidBase64(err)
		}
		reason = describeJSONError(jsonerr.Refine(err, body, v))
	}
	return errs.New(errs.InvalidArgument, "body: %s", reason).With(errs.Detail{Field: "body", Limit: reason})
}

// invalidBase64 names the field, which the schema validator cannot do, because an outline has no base64.
func invalidBase64(err error) error {
	var field string
	if located, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		for segment := range strings.SplitSeq(located.Field, ".") {
			if _, err := strconv.Atoi(segment); err == nil {
				field += "[" + segment + "]"
			} else {
				field += "." + segment
			}
		}
	}
	field = cmp.Or(strings.TrimPrefix(field, "."), "body")

	const want = "want base64 encoded"
	return errs.New(errs.InvalidArgument, "%s: %s", field, want).With(errs.Detail{Field: field, Limit: want})
}

// readAll reads a request body with little more memory than its size. The buffer grows towards
// Content-Length by a factor of eight as data arrives, so the header alone cannot cause a large
// allocation.
func readAll(req *http.Request) ([]byte, error) {
	const maxInitialBytes, growthFactor = 32 << 10, 8
	if req.ContentLength <= 0 {
		return io.ReadAll(req.Body)
	}

	var body []byte
	for {
		if len(body) == cap(body) {
			size := int(req.ContentLength) + 1 // one spare byte, to read EOF without growing
			for size > maxInitialBytes && size/growthFactor > 2*len(body) {
				size /= growthFactor
			}
			body = append(make([]byte, 0, max(size, 2*len(body), 1)), body...)
		}

		n, err := req.Body.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
		if errors.Is(err, io.EOF) {
			return body, nil
		}
		if err != nil {
			return nil, err
		}
	}
}

// ReadJSON decodes the request body into v, for a Form with its own handler. It checks the declared
// limits and rejects unknown fields.
func ReadJSON(c *gin.Context, v any) error {
	body, err := readAll(c.Request)
	if err != nil {
		return errs.From(err)
	}
	if err := shape.Of(reflect.TypeOf(v).Elem()).Scan(body); err != nil {
		return err
	}

	if err := unmarshalJSON(body, v); err != nil {
		return err
	}
	strict := json.NewDecoder(bytes.NewReader(body))
	strict.DisallowUnknownFields()
	if err := strict.Decode(v); err != nil {
		return errs.New(errs.UnknownField, "body: %s", describeJSONError(err))
	}
	return nil
}

// describeJSONError rewords an error of encoding/json for API users.
func describeJSONError(err error) string {
	text := strings.TrimPrefix(err.Error(), "json: ")
	if jsonErr, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return fmt.Sprintf("%s: cannot decode %s as %s", jsonErr.Field, jsonErr.Value, jsonErr.Type.Kind())
	}
	if jsonErr, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Sprintf("not valid JSON at byte %d: %s", jsonErr.Offset, text)
	}
	return text
}

// Patterns of 64-bit integers with the JSON option ",string".
const (
	uint64Pattern = `^(0|[1-9][0-9]{0,19})$`
	int64Pattern  = `^(0|-?[1-9][0-9]{0,18})$`
)

// durationPattern matches the input of operation.ParseDuration.
const (
	decimalPattern  = `([0-9]+(\.[0-9]*)?|\.[0-9]+)`
	durationPattern = `^[-+]?(` + decimalPattern + `d?|(` + decimalPattern + `d)?(` + decimalPattern + `(ns|us|µs|μs|ms|s|m|h))+)$`
)

// patchSchemas corrects the registered schemas for durations and for 64-bit integers that are encoded as
// strings (`json:"id,string"`), which huma treats as plain numbers. This affects both documentation and
// validation. Each schema is patched once.
func (s *Server) patchSchemas() {
	reg := s.api.Components.Schemas
	if len(s.patched) == len(reg.Map()) {
		return
	}
	for name, schema := range reg.Map() {
		if s.patched[name] {
			continue
		}
		s.patched[name] = true
		t := reg.TypeFromRef("#/components/schemas/" + name)
		for t != nil && t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		if t == nil || t.Kind() != reflect.Struct {
			continue
		}
		for _, f := range reflect.VisibleFields(t) {
			patchField(schema, f)
		}
	}
}

func patchField(schema *huma.Schema, f reflect.StructField) {
	name, opts, _ := strings.Cut(f.Tag.Get("json"), ",")
	p, t := schema.Properties[name], f.Type
	if p == nil || p.Ref != "" {
		return
	}
	if t == reflect.TypeFor[[]operation.Duration]() {
		p, t = p.Items, t.Elem()
	}

	patchTypeSchema(p, t, opts)
	if p.Pattern == durationPattern {
		// A duration may also be a number, but huma supports only one type per schema, so the list of
		// types is for documentation. Validation sees the result of shape.Outline, which has a string in
		// place of the number.
		types := []string{huma.TypeString, huma.TypeNumber}
		if p.Nullable {
			types = append(types, "null")
		}
		setExtension(p, "type", &types)
	}
}

// patchTypeSchema corrects the schema of a field of type t with the JSON options opts.
func patchTypeSchema(p *huma.Schema, t reflect.Type, opts string) {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t == reflect.TypeFor[operation.Duration]() {
		p.Pattern, p.PatternDescription = durationPattern, "a duration such as 30s"
		p.PrecomputeMessages()
		return
	}

	if t.Implements(reflect.TypeFor[operation.ValuesByName]()) {
		describeValuesByName(p)
		return
	}
	if !strings.Contains(","+opts+",", ",string,") {
		return
	}

	switch t.Kind() {
	case reflect.Int64, reflect.Int:
		p.Format, p.Pattern = "int64", int64Pattern
	case reflect.Uint64, reflect.Uint:
		p.Format, p.Pattern = "uint64", uint64Pattern
	default:
		return
	}

	p.PatternDescription = "a 64-bit integer written as a string"
	p.Type = huma.TypeString
	p.Minimum, p.Maximum, p.ExclusiveMinimum, p.ExclusiveMaximum, p.MultipleOf = nil, nil, nil, nil, nil
	p.Default, p.Enum = nil, nil
	for i, e := range p.Examples {
		p.Examples[i] = fmt.Sprint(e)
	}
	p.PrecomputeMessages()
}

// describeValuesByName makes p an object whose values are strings or lists of strings. huma describes
// every Go slice as an array, even if it is encoded as an object.
func describeValuesByName(p *huma.Schema) {
	text := &huma.Schema{Type: huma.TypeString}
	list := &huma.Schema{Type: huma.TypeArray, Items: text}
	value := &huma.Schema{OneOf: []*huma.Schema{text, list}}
	p.Type, p.Items, p.Nullable, p.AdditionalProperties = huma.TypeObject, nil, false, value
	for _, s := range []*huma.Schema{text, list, value, p} {
		s.PrecomputeMessages()
	}
}
