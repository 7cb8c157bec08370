package httpapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strings"
	"unicode/utf8"

	"github.com/gin-gonic/gin"

	"github.com/danielgtaylor/huma/v2"

	"nekoq/services/errs"
	"nekoq/services/internal/shape"
	"nekoq/services/operation"
)

const jsonType = "application/json"

// unmarshalJSON reads a body into v. It refuses bad UTF-8 instead of replacing it: a name
// must not change on its way in.
func unmarshalJSON(body []byte, v any) error {
	fault := "not valid UTF-8"
	if utf8.Valid(body) {
		err := json.Unmarshal(body, v)
		if err == nil {
			return nil
		}
		fault = jsonFault(err)
	}
	return errs.New(errs.InvalidArgument, "body: %s", fault).With(errs.Detail{Field: "body", Limit: fault})
}

// readAll reads a request's body into little more memory than its size. The buffer grows towards
// the announced length in steps of eight, so announcing alone reserves nothing.
func readAll(req *http.Request) ([]byte, error) {
	const first, step = 32 << 10, 8
	if req.ContentLength <= 0 {
		return io.ReadAll(req.Body)
	}

	var body []byte
	for {
		if len(body) == cap(body) {
			size := int(req.ContentLength) + 1 // one more, to meet the end
			for size > first && size/step > 2*len(body) {
				size /= step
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

// ReadJSON reads the body of a request that a form handles itself. What v does not have is refused.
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
	known := json.NewDecoder(bytes.NewReader(body))
	known.DisallowUnknownFields()
	if err := known.Decode(v); err != nil {
		return errs.New(errs.UnknownField, "body: %s", jsonFault(err))
	}
	return nil
}

// jsonFault says in a user's words what the decoder found.
func jsonFault(err error) string {
	text := strings.TrimPrefix(err.Error(), "json: ")
	if at, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return fmt.Sprintf("%s: cannot decode %s as %s", at.Field, at.Value, at.Type.Kind())
	}
	if at, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Sprintf("not valid JSON at byte %d: %s", at.Offset, text)
	}
	if _, values, ok := strings.Cut(text, "trying to unmarshal "); ok { // of a number in a string
		return strings.Replace(values, " into ", " cannot be decoded as ", 1)
	}
	return text
}

// A 64-bit number with the json option ",string" looks so.
const (
	uint64Pattern = `^(0|[1-9][0-9]{0,19})$`
	int64Pattern  = `^(0|-?[1-9][0-9]{0,18})$`
)

// durationPattern is what operation.ParseDuration accepts.
const (
	decimalPattern  = `([0-9]+(\.[0-9]*)?|\.[0-9]+)`
	durationPattern = `^[-+]?(` + decimalPattern + `d?|(` + decimalPattern + `d)?(` + decimalPattern + `(ns|us|µs|μs|ms|s|m|h))+)$`
)

// patchStrings documents and validates durations, and 64-bit numbers that travel as
// strings (`json:"id,string"`), which huma takes for plain numbers. Registered types are
// reached through the registry's references; each is patched once.
func (s *Server) patchStrings() {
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

	patchString(p, t, opts)
	if p.Pattern == durationPattern {
		// huma knows one type per schema. It validates the outline, which has a string in place of a number.
		types := []string{huma.TypeString, huma.TypeNumber}
		if p.Nullable {
			types = append(types, "null")
		}
		extend(p, "type", &types)
	}
}

// patchString corrects the schema of a member of type t with the JSON options opts.
func patchString(p *huma.Schema, t reflect.Type, opts string) {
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

// describeValuesByName: huma takes a list for a list, also when its JSON is an object.
func describeValuesByName(p *huma.Schema) {
	text := &huma.Schema{Type: huma.TypeString}
	list := &huma.Schema{Type: huma.TypeArray, Items: text}
	value := &huma.Schema{OneOf: []*huma.Schema{text, list}}
	p.Type, p.Items, p.Nullable, p.AdditionalProperties = huma.TypeObject, nil, false, value
	for _, s := range []*huma.Schema{text, list, value, p} {
		s.PrecomputeMessages()
	}
}
