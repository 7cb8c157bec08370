package httpapi

import (
	"encoding/base64"

	"github.com/danielgtaylor/huma/v2"

	"nekoq/services/internal/shape"
)

// documentLimits shows the limits of a route's request in OpenAPI. maxLength counts bytes. What a
// form reads beside the fields of its request is bounded by the size of the header or the body.
func (s *Server) documentLimits(m *endpoint) {
	d := limitWriter{registry: s.api.Components.Schemas, seen: map[*huma.Schema]bool{}}
	for _, p := range m.doc.Parameters {
		own := *p.Schema // the binding validates with the original, and leaves limits to the gate
		p.Schema = &own
		for _, request := range m.requests {
			if f := request.Field(p.Name); f != nil && own.MaxLength == nil {
				d.writeParam(&own, f.Shape)
			}
		}
		if own.Type == huma.TypeString && own.MaxLength == nil {
			own.MaxLength = new(int(s.cfg.Load().MaxHeaderBytes))
		}
	}

	if m.doc.RequestBody == nil {
		return
	}
	for kind, media := range m.doc.RequestBody.Content {
		switch {
		case kind == jsonType:
			d.write(media.Schema, m.requests[0])
		case media.Schema.Type == huma.TypeString:
			media.Schema.MaxLength = new(int(m.maxBody))
		}
	}
	m.doc.RequestBody.Extensions = map[string]any{"x-max-bytes": m.maxBody}
}

type limitWriter struct {
	registry huma.Registry
	seen     map[*huma.Schema]bool
}

func (d limitWriter) writeParam(schema *huma.Schema, s *shape.Shape) {
	switch {
	case schema.Type == huma.TypeArray:
		d.write(schema, s)
	case schema.Type == huma.TypeString && s.Max > 0 && s.Elem == nil:
		schema.MaxLength = new(s.Max) // bytes are not base64 here
	}
}

func (d limitWriter) write(schema *huma.Schema, s *shape.Shape) {
	if schema = resolve(d.registry, schema); schema == nil || d.seen[schema] {
		return
	}
	d.seen[schema] = true

	var limit *int
	if s.Max > 0 {
		limit = new(s.Max)
		defer schema.PrecomputeMessages() // they quote the limit
	}
	extend(schema, "x-max-total-bytes", s.MaxTotal)

	switch s.Kind {
	case shape.Text, shape.Word:
		schema.MaxLength = limit
	case shape.Base64:
		if limit != nil {
			schema.MaxLength = new(base64.StdEncoding.EncodedLen(s.Max))
		}
	case shape.Raw:
		extend(schema, "x-max-bytes", s.Max)
	case shape.List:
		schema.MaxItems = limit
		d.write(schema.Items, s.Elem)
	case shape.Map, shape.Pairs:
		schema.MaxProperties = limit
		d.writeEntries(schema, s)
	case shape.Struct:
		for _, f := range s.Fields {
			if property := schema.Properties[f.Name]; property != nil {
				extend(property, "x-max-depth", f.MaxDepth)
				d.write(property, f.Shape)
			}
		}
	}
}

func (d limitWriter) writeEntries(schema *huma.Schema, s *shape.Shape) {
	if s.Key.Max > 0 {
		extend(schema, "propertyNames", &huma.Schema{MaxLength: new(s.Key.Max)})
	}
	value, _ := schema.AdditionalProperties.(*huma.Schema)
	if s.Kind == shape.Map {
		d.write(value, s.Elem)
		return
	}
	d.write(value.OneOf[1], &shape.Shape{Kind: shape.List, Max: s.Max, Elem: s.Elem}) // see describeValuesByName
}

// extend adds a keyword that huma has no field for, unless its value is zero.
func extend[T comparable](schema *huma.Schema, keyword string, value T) {
	if value == *new(T) {
		return
	}
	if schema.Extensions == nil {
		schema.Extensions = map[string]any{}
	}
	schema.Extensions[keyword] = value
}
