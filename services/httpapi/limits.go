package httpapi

import (
	"encoding/base64"

	"github.com/danielgtaylor/huma/v2"

	"nekoq/services/internal/shape"
)

// documentLimits adds the limits of a route's request to the OpenAPI document. maxLength counts bytes.
// Input of a Form that is not a request field is limited by the maximum size of the headers or the body.
func (s *Server) documentLimits(ep *endpoint) {
	w := limitWriter{registry: s.api.Components.Schemas, seen: map[*huma.Schema]bool{}}
	for _, p := range ep.doc.Parameters {
		schema := *p.Schema // copy: the binding validates with the original, and leaves limits to the gate
		p.Schema = &schema
		for _, request := range ep.requests {
			if f := request.Field(p.Name); f != nil && schema.MaxLength == nil {
				w.writeParam(&schema, f.Shape)
			}
		}
		if schema.Type == huma.TypeString && schema.MaxLength == nil {
			schema.MaxLength = new(int(s.cfg.Load().MaxHeaderBytes))
		}
	}

	if ep.doc.RequestBody == nil {
		return
	}
	for mediaType, media := range ep.doc.RequestBody.Content {
		switch {
		case mediaType == jsonType:
			w.write(media.Schema, ep.requests[0])
		case media.Schema.Type == huma.TypeString:
			media.Schema.MaxLength = new(int(ep.maxBody))
		}
	}
	ep.doc.RequestBody.Extensions = map[string]any{"x-max-bytes": ep.maxBody}
}

// limitWriter copies the limits of a shape into the matching schemas, and visits each schema once.
type limitWriter struct {
	registry huma.Registry
	seen     map[*huma.Schema]bool
}

func (w limitWriter) writeParam(schema *huma.Schema, s *shape.Shape) {
	switch {
	case schema.Type == huma.TypeArray:
		w.write(schema, s)
	case schema.Type == huma.TypeString && s.Max > 0 && s.Elem == nil:
		schema.MaxLength = new(s.Max) // parameters carry bytes without base64
	}
}

func (w limitWriter) write(schema *huma.Schema, s *shape.Shape) {
	if schema = resolve(w.registry, schema); schema == nil || w.seen[schema] {
		return
	}
	w.seen[schema] = true

	var limit *int
	if s.Max > 0 {
		limit = new(s.Max)
		defer schema.PrecomputeMessages() // the messages quote the limit
	}
	setExtension(schema, "x-max-total-bytes", s.MaxTotal)

	switch s.Kind {
	case shape.Text, shape.Word:
		schema.MaxLength = limit
	case shape.Base64:
		if limit != nil {
			schema.MaxLength = new(base64.StdEncoding.EncodedLen(s.Max))
		}
	case shape.Raw:
		setExtension(schema, "x-max-bytes", s.Max)
	case shape.List:
		schema.MaxItems = limit
		w.write(schema.Items, s.Elem)
	case shape.Map, shape.Pairs:
		schema.MaxProperties = limit
		w.writeEntries(schema, s)
	case shape.Struct:
		for _, f := range s.Fields {
			if property := schema.Properties[f.Name]; property != nil {
				setExtension(property, "x-max-depth", f.MaxDepth)
				w.write(property, f.Shape)
			}
		}
	}
}

func (w limitWriter) writeEntries(schema *huma.Schema, s *shape.Shape) {
	if s.Key.Max > 0 {
		setExtension(schema, "propertyNames", &huma.Schema{MaxLength: new(s.Key.Max)})
	}
	value, _ := schema.AdditionalProperties.(*huma.Schema)
	if s.Kind == shape.Map {
		w.write(value, s.Elem)
		return
	}
	w.write(value.OneOf[1], &shape.Shape{Kind: shape.List, Max: s.Max, Elem: s.Elem}) // see describeValuesByName
}

// setExtension adds a keyword that huma has no field for, unless its value is zero.
func setExtension[T comparable](schema *huma.Schema, keyword string, value T) {
	if value == *new(T) {
		return
	}
	if schema.Extensions == nil {
		schema.Extensions = map[string]any{}
	}
	schema.Extensions[keyword] = value
}
