package httpapi

import (
	"bytes"
	"encoding"
	"encoding/json"
	"mime"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/services/errs"
	"nekoq/services/internal/shape"
	"nekoq/services/operation"
)

// binding is how one route of an operation reads its request: which members stand in the
// path, the query and the body, and the schemas that check them. It is made once.
type binding struct {
	srv          *Server
	op           *operation.Operation
	shape        *shape.Shape
	doc          *huma.Operation
	params       []param
	ifRevision   []int        // the member that If-Match stands for, nil for none
	wait         []int        // the member that both the query and the body accept, nil for none
	body         *huma.Schema // nil: no member stands in the body
	bodyRequired bool
	status       int
	reads        bool // a GET
}

// param is a member of the request in the path or the query.
type param struct {
	name     string
	path     bool
	required bool
	resumes  bool        // says where a stream goes on: Last-Event-ID is stronger
	anyText  func() bool // a string whose schema has no rules
	index    []int
	schema   *huma.Schema
}

const (
	ifRevision = "if_revision"
	waitMember = "wait"
)

// newBinding sorts the members of a request to their places, and documents them in doc.
func (s *Server) newBinding(o *operation.Operation, r operation.Route, doc *huma.Operation) *binding {
	b := &binding{srv: s, op: o, shape: shape.Of(o.Request), doc: doc, reads: r.Method == http.MethodGet, status: statusOf(o)}
	registry := s.api.Components.Schemas
	hasBody := r.Method != http.MethodGet && r.Method != http.MethodDelete

	var inBody []reflect.StructField
	all := true
	for _, f := range membersOf(o.Request) {
		name := memberName(f)
		inPath := strings.Contains(r.Path, "{"+name+"}") || strings.Contains(r.Path, "{"+name+"...}")
		inBoth := hasBody && name == waitMember && f.Type == reflect.TypeFor[operation.Duration]()
		if inBoth {
			b.wait = f.Index
			b.addParam(registry, f, name, false)
		}
		if inBoth || !inPath && hasBody && f.Tag.Get("in") != "query" {
			inBody = append(inBody, reflect.StructField{Name: f.Name, Type: f.Type, Tag: f.Tag})
			continue
		}
		all = false
		if isObject(f.Type) {
			continue // it has no form in a query: this route does without it
		}
		b.addParam(registry, f, name, inPath)
	}
	if o.Streams {
		doc.Parameters = append(doc.Parameters, WaitParams()[0])
	}
	if b.ifRevision != nil {
		WriteTags(doc)
	}

	if len(inBody) > 0 {
		b.documentBody(registry, inBody, all)
	}
	b.documentAnswer()
	return b
}

func statusOf(o *operation.Operation) int {
	switch {
	case o.Status != 0:
		return o.Status
	case o.Answer.NumField() == 0:
		return http.StatusNoContent
	}
	return http.StatusOK
}

// membersOf gives the fields that encoding/json sees, those of embedded structs too.
func membersOf(t reflect.Type) []reflect.StructField {
	return slices.DeleteFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool {
		return !f.IsExported() || f.Tag.Get("json") == "-" || f.Anonymous && f.Tag.Get("json") == ""
	})
}

// isObject tells whether values are JSON objects, and so no parameters.
func isObject(t reflect.Type) bool {
	return t.Kind() == reflect.Map || t.Kind() == reflect.Struct && !reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

func memberName(f reflect.StructField) string {
	if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" {
		return name
	}
	return f.Name
}

func (b *binding) addParam(registry huma.Registry, f reflect.StructField, name string, inPath bool) {
	p := param{name: name, path: inPath, index: f.Index, required: inPath || f.Tag.Get("required") == "true", resumes: name == "revision" || f.Tag.Get("resume") == "true"}
	p.schema = huma.SchemaFromField(registry, f, b.op.Name+name)
	_, opts, _ := strings.Cut(f.Tag.Get("json"), ",")
	patchString(p.schema, f.Type, opts)
	if p.schema.Nullable {
		plain := *p.schema
		plain.Nullable = false // a parameter that is there has a value
		p.schema = &plain
	}
	isString, schema := f.Type == reflect.TypeFor[string](), p.schema
	p.anyText = sync.OnceValue(func() bool { return isString && acceptsAnyText(schema) })

	in := "query"
	if inPath {
		in = "path"
	}
	if name == ifRevision && !inPath {
		b.ifRevision = f.Index
	}
	b.params = append(b.params, p)
	b.doc.Parameters = append(b.doc.Parameters, &huma.Param{Name: name, In: in, Required: p.required, Description: f.Tag.Get("doc"), Schema: p.schema})
}

// acceptsAnyText reports whether schema is that of a string without rules.
func acceptsAnyText(schema *huma.Schema) bool {
	rules, _ := json.Marshal(schema)
	none, _ := json.Marshal(&huma.Schema{Type: huma.TypeString, Description: schema.Description})
	return bytes.Equal(rules, none)
}

// documentBody makes the schema of the members in the body: the request's own, or where
// some members stand elsewhere that of a struct with the others.
func (b *binding) documentBody(registry huma.Registry, fields []reflect.StructField, all bool) {
	t := b.op.Request
	if !all {
		t = reflect.StructOf(fields)
	}
	ref := registry.Schema(t, true, schemaName(b.op.Name)+"Body")
	b.body = resolve(registry, ref)
	b.bodyRequired = len(b.body.Required) > 0
	b.doc.RequestBody = &huma.RequestBody{Required: b.bodyRequired, Content: map[string]*huma.MediaType{"application/json": {Schema: ref}}}
}

// schemaName turns areas.create into AreasCreate.
func schemaName(operation string) string {
	var out strings.Builder
	for _, word := range strings.FieldsFunc(operation, func(r rune) bool { return r == '.' || r == '_' }) {
		out.WriteString(strings.ToUpper(word[:1]) + word[1:])
	}
	return out.String()
}

func (b *binding) documentAnswer() {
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
	b.doc.Responses[status].Content = content
	if b.reads && reflect.PointerTo(b.op.Answer).Implements(reflect.TypeFor[versioned]()) {
		ReadTags(b.doc)
	}
}

// read makes the request of an HTTP request. Everything that is wrong is told at once.
func (b *binding) read(c *gin.Context) (any, error) {
	q := b.op.NewRequest()
	into := reflect.ValueOf(q).Elem()

	wrong, err := b.readParams(c, into)
	if err != nil {
		return nil, err
	}
	if len(wrong) > 0 {
		return nil, b.invalid(wrong...)
	}

	if b.body != nil {
		if err := b.readBody(c, q); err != nil {
			return nil, err
		}
	}
	if b.wait != nil {
		return q, CheckWait(c, operation.Duration(into.FieldByIndex(b.wait).Int()))
	}
	return q, nil
}

// CheckWait rejects a wait in the body that contradicts the one in the query.
func CheckWait(c *gin.Context, inBody operation.Duration) error {
	text := c.Query(waitMember)
	if text == "" {
		return nil
	}
	if inQuery, _ := operation.ParseDuration(text); operation.Duration(inQuery) != inBody {
		return errs.Invalid(waitMember, inBody.String(), "the value in the query, "+strconv.Quote(text)+", or omit one of them")
	}
	return nil
}

func (b *binding) readParams(c *gin.Context, into reflect.Value) (wrong []error, err error) {
	for i := range b.params {
		p := &b.params[i]
		text, given := "", p.path
		if p.path {
			text = Param(c, p.name)
		} else if c.Request.URL.RawQuery != "" {
			text, given = c.GetQuery(p.name)
		}

		if p.resumes && b.op.Streams {
			switch resume, err := resumeFrom(c); {
			case err != nil:
				return nil, err
			case resume != "":
				text, given = resume, true
			}
		}

		// Some parameters have a second spelling, or a header that stands for them.
		if b.ifRevision != nil && p.name == ifRevision {
			rev, err := IfRevision(c.Request.Context(), text)
			if err != nil {
				return nil, err
			}
			into.FieldByIndex(p.index).Set(reflect.ValueOf(rev))
			continue
		}
		if p.name == stale && !p.path {
			old, err := StaleOf(c)
			if err != nil {
				return nil, err
			}
			into.FieldByIndex(p.index).SetBool(old)
			continue
		}

		if !given {
			if p.required {
				wrong = append(wrong, &huma.ErrorDetail{Location: "query." + p.name, Message: isMissing})
			}
			continue
		}
		wrong = append(wrong, b.setParam(c, p, into, text)...)
	}
	return wrong, nil
}

// setParam reads a parameter into its member and checks it against its schema.
func (b *binding) setParam(c *gin.Context, p *param, into reflect.Value, text string) []error {
	at := "query."
	if p.path {
		at = "path."
	}
	field := into.FieldByIndex(p.index)
	if p.anyText() && utf8.ValidString(text) {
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
		value = text // also of a number that travels as a string
	}
	if want != "" {
		return []error{&huma.ErrorDetail{Location: at + p.name, Message: "expected " + want, Value: text}}
	}
	return b.validate(p.schema, at+p.name, value)
}

// setText parses text into v, which may be a pointer. value is what the schema's check
// takes; want says what text should have been.
func setText(v reflect.Value, text string) (value any, want string) {
	if v.Kind() == reflect.Pointer {
		v.Set(reflect.New(v.Type().Elem()))
		v = v.Elem()
	}
	if u, ok := v.Addr().Interface().(encoding.TextUnmarshaler); ok {
		if err := u.UnmarshalText([]byte(text)); err != nil {
			return nil, err.Error()
		}
		return text, ""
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
		if err != nil && text != "" { // ?stale is ?stale=true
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

// readBody measures the JSON body, checks it against its schema and reads it into q.
func (b *binding) readBody(c *gin.Context, q any) error {
	body, err := readAll(c.Request)
	if err != nil {
		return errs.From(err)
	}
	if len(body) == 0 {
		if b.bodyRequired {
			return errs.New(errs.InvalidArgument, "body: missing: want %s", jsonType).With(errs.Detail{Field: "body", Limit: jsonType})
		}
		return nil
	}
	if kind, _, err := mime.ParseMediaType(c.ContentType()); c.ContentType() != "" && (err != nil || kind != jsonType) {
		return errs.New(errs.UnsupportedMedia, "unsupported content type: want Content-Type: %s", jsonType).
			With(errs.Detail{Field: "Content-Type", Limit: jsonType, Help: "curl: -H 'Content-Type: application/json', or --json"})
	}

	outline, err := b.shape.Outline(body)
	if err != nil {
		return err
	}
	var tree any
	if err := unmarshalJSON(outline, &tree); err != nil {
		return err
	}
	if err := b.dropRepeated(c, tree); err != nil {
		return err
	}
	if found := b.validate(b.body, "body", tree); len(found) > 0 {
		return b.invalid(found...)
	}
	return unmarshalJSON(body, q)
}

// dropRepeated takes what the path says already out of a body: who changes what a GET gave
// sends the name along. Another value is refused.
func (b *binding) dropRepeated(c *gin.Context, tree any) error {
	members, _ := tree.(map[string]any)
	for i := range b.params {
		p := &b.params[i]
		v, repeated := members[p.name].(string)
		if !p.path || !repeated {
			continue
		}
		if in := Param(c, p.name); v != in && v != "" {
			return errs.Invalid(p.name, v, "the value in the path, "+strconv.Quote(in)+", or omit the field")
		}
		delete(members, p.name)
	}
	return nil
}
