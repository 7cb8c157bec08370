package httpapi

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/services/errs"
	"nekoq/services/internal/shape"
	"nekoq/services/operation"
)

// binding maps an HTTP request to an operation's request struct. It records which fields come from the
// path, the query and the body, and the schemas that validate them. It is built once per route.
type binding struct {
	srv          *Server
	op           *operation.Operation
	shape        *shape.Shape
	doc          *huma.Operation
	params       []param
	ifRevision   []int        // index of the field that If-Match sets, or nil
	wait         []int        // index of the wait field if both query and body accept it, or nil
	body         *huma.Schema // nil if the route has no body
	bodyRequired bool
	status       int
	isGet        bool

	validOutlines outlineCache
}

// param is a request field that comes from the path or the query.
type param struct {
	name            string
	path            bool
	required        bool
	isResumePoint   bool        // where a stream resumes; Last-Event-ID overrides it
	isUnconstrained func() bool // a string that needs no schema validation
	separator       string      // from the tag join; if set, the values of a repeated parameter are joined with it
	index           []int
	schema          *huma.Schema
}

const (
	ifRevision = "if_revision"
	waitField  = "wait"
)

// newBinding assigns each request field to the path, the query or the body, and documents it in doc.
func (s *Server) newBinding(op *operation.Operation, r operation.Route, doc *huma.Operation) *binding {
	b := &binding{srv: s, op: op, shape: shape.Of(op.Request), doc: doc, isGet: r.Method == http.MethodGet, status: successStatus(op)}
	registry := s.api.Components.Schemas
	hasBody := r.Method != http.MethodGet && r.Method != http.MethodDelete

	var inBody []reflect.StructField
	allInBody := true
	for _, f := range jsonFields(op.Request) {
		name := jsonFieldName(f)
		inPath := strings.Contains(r.Path, "{"+name+"}") || strings.Contains(r.Path, "{"+name+"...}")
		inBoth := hasBody && name == waitField && f.Type == reflect.TypeFor[operation.Duration]()
		if inBoth {
			b.wait = f.Index
			b.addParam(registry, f, name, false /* inPath */)
		}
		if inBoth || (!inPath && hasBody && f.Tag.Get("in") != "query") {
			inBody = append(inBody, reflect.StructField{Name: f.Name, Type: f.Type, Tag: f.Tag})
			continue
		}
		allInBody = false
		if isObject(f.Type) {
			continue // a query cannot express an object, so this route omits the field
		}
		b.addParam(registry, f, name, inPath)
	}
	if op.Streams {
		doc.Parameters = append(doc.Parameters, WaitParams()[0])
	}
	if b.ifRevision != nil {
		WriteTags(doc)
	}

	if len(inBody) > 0 {
		b.documentBody(registry, inBody, allInBody)
	}
	b.documentResponse()
	return b
}

func successStatus(op *operation.Operation) int {
	switch {
	case op.Status != 0:
		return op.Status
	case op.Answer.NumField() == 0:
		return http.StatusNoContent
	}
	return http.StatusOK
}

// jsonFields returns the fields that encoding/json encodes, including those of embedded structs.
func jsonFields(t reflect.Type) []reflect.StructField {
	return slices.DeleteFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool {
		return !f.IsExported() || f.Tag.Get("json") == "-" || (f.Anonymous && f.Tag.Get("json") == "")
	})
}

// isObject reports whether t is encoded as a JSON object, which cannot be a parameter.
func isObject(t reflect.Type) bool {
	return t.Kind() == reflect.Map || (t.Kind() == reflect.Struct && !reflect.PointerTo(t).
		Implements(reflect.TypeFor[encoding.TextUnmarshaler]()))
}

func jsonFieldName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return cmp.Or(name, f.Name)
}

func (b *binding) addParam(registry huma.Registry, f reflect.StructField, name string, inPath bool) {
	p := param{
		name:          name,
		path:          inPath,
		index:         f.Index,
		required:      inPath || f.Tag.Get("required") == "true",
		isResumePoint: name == "revision" || f.Tag.Get("resume") == "true",
		separator:     f.Tag.Get("join"),
	}
	p.schema = huma.SchemaFromField(registry, f, b.op.Name+name)
	_, opts, _ := strings.Cut(f.Tag.Get("json"), ",")
	patchTypeSchema(p.schema, f.Type, opts)
	if p.schema.Nullable {
		plain := *p.schema
		plain.Nullable = false // a parameter may be absent, but never null
		p.schema = &plain
	}
	isString, schema := f.Type == reflect.TypeFor[string](), p.schema
	p.isUnconstrained = sync.OnceValue(func() bool { return isString && acceptsAnyText(schema) })

	in := "query"
	if inPath {
		in = "path"
	}
	if name == ifRevision && !inPath {
		b.ifRevision = f.Index
	}
	b.params = append(b.params, p)
	b.doc.Parameters = append(b.doc.Parameters, &huma.Param{
		Name:        name,
		In:          in,
		Required:    p.required,
		Description: f.Tag.Get("doc"),
		Schema:      p.schema,
	})
}

// acceptsAnyText reports whether schema describes a string without constraints.
func acceptsAnyText(schema *huma.Schema) bool {
	rules, _ := json.Marshal(schema)
	none, _ := json.Marshal(&huma.Schema{Type: huma.TypeString, Description: schema.Description})
	return bytes.Equal(rules, none)
}

// documentBody builds the schema of the body. If some fields come from the path or the query, it uses a
// synthetic struct of the remaining fields instead of the request type.
func (b *binding) documentBody(registry huma.Registry, fields []reflect.StructField, allInBody bool) {
	t := b.op.Request
	if !allInBody {
		t = reflect.StructOf(fields)
	}
	ref := registry.Schema(t, true, schemaName(b.op.Name)+"Body")
	b.body = resolve(registry, ref)
	b.bodyRequired = len(b.body.Required) > 0
	b.doc.RequestBody = &huma.RequestBody{Required: b.bodyRequired, Content: map[string]*huma.MediaType{"application/json": {Schema: ref}}}
	if _, ok := b.op.NewRequest().(framedRequest); ok {
		b.doc.RequestBody.Content[framesType] = framesMedia()
	}
}

// schemaName turns areas.create into AreasCreate.
func schemaName(operation string) string {
	var out strings.Builder
	for _, word := range strings.FieldsFunc(operation, func(r rune) bool { return r == '.' || r == '_' }) {
		out.WriteString(strings.ToUpper(word[:1]) + word[1:])
	}
	return out.String()
}

func (b *binding) documentResponse() {
	status := strconv.Itoa(b.status)
	b.doc.Responses[status] = &huma.Response{Description: http.StatusText(b.status)}
	if b.status == http.StatusNoContent {
		return
	}
	schema := b.srv.api.Components.Schemas.Schema(b.op.Answer, true, schemaName(b.op.Name)+"Answer")
	content := map[string]*huma.MediaType{"application/json": {Schema: schema}}
	if b.op.Streams {
		content[StreamType] = &huma.MediaType{Schema: schema}
	}
	if reflect.PointerTo(b.op.Answer).Implements(reflect.TypeFor[framedResponse]()) {
		content[framesType] = framesMedia()
	}
	b.doc.Responses[status].Content = content
	if b.isGet && reflect.PointerTo(b.op.Answer).Implements(reflect.TypeFor[versioned]()) {
		ReadTags(b.doc)
	}
}

// read decodes and validates an HTTP request, and returns a pointer to the operation's request struct.
// Schema violations are collected into one error, first for the parameters and then for the body.
func (b *binding) read(c *gin.Context) (any, error) {
	req := b.op.NewRequest()
	dst := reflect.ValueOf(req).Elem()

	violations, err := b.readParams(c, dst)
	if err != nil {
		return nil, err
	}
	if len(violations) > 0 {
		return nil, b.validationError(violations...)
	}

	if b.body != nil {
		if err := b.readBody(c, req); err != nil {
			return nil, err
		}
	}
	if b.wait != nil {
		return req, CheckWait(c, operation.Duration(dst.FieldByIndex(b.wait).Int()))
	}
	return req, nil
}

// CheckWait rejects a wait in the body that contradicts the one in the query.
func CheckWait(c *gin.Context, inBody operation.Duration) error {
	text := c.Query(waitField)
	if text == "" {
		return nil
	}
	if inQuery, _ := operation.ParseDuration(text); operation.Duration(inQuery) != inBody {
		return errs.Invalid(waitField, inBody.String(), "the value in the query, "+strconv.Quote(text)+", or omit one of them")
	}
	return nil
}

// readParams sets the fields of dst from the path and the query. It collects schema violations, and stops
// at any other error.
func (b *binding) readParams(c *gin.Context, dst reflect.Value) (violations []error, err error) {
	condition := cmp.Or(c.GetHeader(ifMatch), c.GetHeader(ifNoneMatch))
	if condition != "" && b.ifRevision == nil && dst.FieldByName("IfRevision").IsValid() {
		return nil, errs.Invalid(ifRevision, truncate(condition), "it in the body, because this request takes no If-Match or If-None-Match")
	}

	for i := range b.params {
		p := &b.params[i]
		text, given := "", p.path
		if p.path {
			text = Param(c, p.name)
		} else if c.Request.URL.RawQuery != "" {
			text, given = c.GetQuery(p.name)
			if p.separator != "" {
				text = strings.Join(c.QueryArray(p.name), p.separator)
			}
		}

		if p.name == "new" && c.GetHeader(ifNoneMatch) == "*" {
			text, given = "true", true
		}
		if p.isResumePoint && b.op.Streams {
			switch resume, err := lastEventID(c); {
			case err != nil:
				return nil, err
			case resume != "":
				text, given = resume, true
			}
		}

		// if_revision can also come from a conditional header, and stale from the consistency parameter.
		if b.ifRevision != nil && p.name == ifRevision {
			rev, err := IfRevision(c.Request.Context(), text)
			if err != nil {
				return nil, err
			}
			dst.FieldByIndex(p.index).Set(reflect.ValueOf(rev))
			continue
		}
		if p.name == staleQuery && !p.path {
			allowStale, err := StaleOf(c)
			if err != nil {
				return nil, err
			}
			dst.FieldByIndex(p.index).SetBool(allowStale)
			continue
		}

		if !given {
			if p.required {
				violations = append(violations, &huma.ErrorDetail{Location: "query." + p.name, Message: msgMissingField})
			}
			continue
		}
		violations = append(violations, b.setParam(c, p, dst, text)...)
	}
	return violations, nil
}

// setParam parses a parameter into its field and validates it against its schema.
func (b *binding) setParam(c *gin.Context, p *param, dst reflect.Value, text string) []error {
	locationPrefix := "query."
	if p.path {
		locationPrefix = "path."
	}
	field := dst.FieldByIndex(p.index)
	if p.isUnconstrained() && utf8.ValidString(text) {
		field.SetString(text)
		return nil
	}
	if field.Kind() == reflect.Slice && field.Type().Elem().Kind() == reflect.String {
		for _, v := range c.QueryArray(p.name) {
			field.Set(reflect.Append(field, reflect.ValueOf(v).Convert(field.Type().Elem())))
		}
		return nil
	}

	value, want := setText(field, text)
	if p.schema.Type == huma.TypeString {
		value = text // includes numbers that are encoded as strings
	}
	if want != "" {
		return []error{&huma.ErrorDetail{Location: locationPrefix + p.name, Message: "expected " + want, Value: text}}
	}
	return b.validate(p.schema, locationPrefix+p.name, value)
}

// setText parses text into v, which may be a pointer. It returns the value in the form that the schema
// validator expects. If text is invalid, want describes the expected input.
func setText(v reflect.Value, text string) (value any, want string) {
	if v.Kind() == reflect.Pointer {
		v.Set(reflect.New(v.Type().Elem()))
		v = v.Elem()
	}
	if u, ok := v.Addr().Interface().(encoding.TextUnmarshaler); ok {
		err := u.UnmarshalText([]byte(text))
		switch {
		case err == nil:
			return text, ""
		case v.Type() == reflect.TypeFor[time.Time]():
			return nil, "a time such as 2026-12-24T18:00:00Z, with the + of an offset encoded as %2B"
		default:
			return nil, err.Error()
		}
	}

	switch v.Kind() {
	case reflect.String:
		if !utf8.ValidString(text) {
			return nil, "UTF-8 text"
		}
		v.SetString(text)
		return text, ""
	case reflect.Bool:
		on, err := strconv.ParseBool(text)
		if err != nil && text != "" { // ?stale means ?stale=true
			return nil, "true or false"
		}
		v.SetBool(on || text == "")
		return v.Bool(), ""
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		n, err := strconv.ParseInt(text, 10, v.Type().Bits())
		if err != nil {
			return nil, "an integer"
		}
		v.SetInt(n)
		return float64(n), ""
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		n, err := strconv.ParseUint(text, 10, v.Type().Bits())
		if err != nil {
			return nil, "a non-negative integer"
		}
		v.SetUint(n)
		return float64(n), ""
	case reflect.Float32, reflect.Float64:
		n, err := strconv.ParseFloat(text, 64)
		if err != nil {
			return nil, "a number"
		}
		v.SetFloat(n)
		return n, ""
	}
	panic("httpapi: a parameter cannot be of type " + v.Type().String())
}
