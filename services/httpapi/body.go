package httpapi

import (
	"reflect"
	"strconv"
	"strings"

	"github.com/gin-gonic/gin"

	"nekoq/services/errs"
)

// readBody decodes the body, which is JSON or frames, into req.
func (b *binding) readBody(c *gin.Context, req any) error {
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

	mediaType := strings.ToLower(strings.TrimSpace(c.ContentType()))
	framed, canBeFramed := req.(framedRequest)
	switch {
	case mediaType == jsonType, mediaType == "":
		return b.decodeJSON(c, body, req)
	case mediaType == framesType && canBeFramed:
		document, frames, err := cutFrame(body)
		if err != nil {
			return err
		}
		if err := b.decodeJSON(c, document, req); err != nil {
			return err
		}
		return attachFrames(framed, frames)
	}
	return errs.New(errs.UnsupportedMedia, "unsupported content type: want Content-Type: %s", jsonType).
		With(errs.Detail{Field: "Content-Type", Limit: jsonType, Help: "curl: -H 'Content-Type: application/json', or --json"})
}

// decodeJSON checks a JSON document against its size limits and its schema, and then decodes it into req.
func (b *binding) decodeJSON(c *gin.Context, body []byte, req any) error {
	outline, err := b.shape.Outline(body)
	if err != nil {
		return err
	}
	var tree any
	if err := unmarshalJSON(outline, &tree); err != nil {
		return err
	}
	if err := b.dropPathFields(c, tree); err != nil {
		return err
	}
	if violations := b.validate(b.body, "body", tree); len(violations) > 0 {
		return b.validationError(violations...)
	}
	if err := unmarshalJSON(body, req); err != nil {
		return err
	}
	b.restorePathFields(c, reflect.ValueOf(req).Elem())
	return nil
}

// restorePathFields sets the path parameters that an empty field of the body has cleared.
func (b *binding) restorePathFields(c *gin.Context, dst reflect.Value) {
	for i := range b.params {
		if p := &b.params[i]; p.path && dst.FieldByIndex(p.index).IsZero() {
			b.setParam(c, p, dst, Param(c, p.name)) // readParams has validated it
		}
	}
}

// dropPathFields removes the fields that repeat a path parameter from the decoded body, so that a client
// can edit a GET response and send it back with its name. It rejects a value that contradicts the path.
func (b *binding) dropPathFields(c *gin.Context, tree any) error {
	fields, _ := tree.(map[string]any)
	for i := range b.params {
		p := &b.params[i]
		v, repeated := fields[p.name].(string)
		if !p.path || !repeated {
			continue
		}
		if inPath := Param(c, p.name); v != inPath && v != "" {
			return errs.Invalid(p.name, v, "the value in the path, "+strconv.Quote(inPath)+", or omit the field")
		}
		delete(fields, p.name)
	}
	return nil
}
