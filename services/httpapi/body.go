package httpapi

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
	"sync/atomic"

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
	if !b.validOutlines.has(outline) {
		if err := b.validateOutline(outline, body); err != nil {
			return err
		}
		b.validOutlines.add(outline)
	}

	if err := unmarshalJSON(body, req); err != nil {
		return err
	}
	return b.keepPathFields(c, reflect.ValueOf(req).Elem())
}

// validateOutline checks the outline of a body against the schema.
func (b *binding) validateOutline(outline, body []byte) error {
	var tree any
	if err := unmarshalJSON(outline, &tree); err != nil {
		// The position of a syntax error must be that in the body.
		if syntaxErr := unmarshalJSON(body, &json.RawMessage{}); syntaxErr != nil {
			return syntaxErr
		}
		return err
	}

	// The body may repeat a path parameter, so that a client can edit a GET response and send it back with its name.
	fields, _ := tree.(map[string]any)
	for i := range b.params {
		p := &b.params[i]
		if _, isRepeated := fields[p.name].(string); isRepeated && p.path {
			delete(fields, p.name)
		}
	}

	if violations := b.validate(b.body, "body", tree); len(violations) > 0 {
		return b.validationError(violations...)
	}
	return nil
}

// keepPathFields rejects a body that contradicts a path parameter, and restores one that an empty field has cleared.
func (b *binding) keepPathFields(c *gin.Context, dst reflect.Value) error {
	for i := range b.params {
		p := &b.params[i]
		if !p.path {
			continue
		}

		field, inPath := dst.FieldByIndex(p.index), Param(c, p.name)
		if field.Kind() == reflect.String && field.String() == inPath {
			continue
		}

		inBody, wasCleared := field.Interface(), field.IsZero()
		b.setParam(c, p, dst, inPath) // readParams has validated it
		if !wasCleared && !reflect.DeepEqual(inBody, field.Interface()) {
			return errs.Invalid(p.name, inBody, "the value in the path, "+strconv.Quote(inPath)+", or omit the field")
		}
	}
	return nil
}

// outlineCache holds recent outlines that a route's schema has accepted. The requests of a program mostly differ only in
// their texts, and so have the same outline. Such a request is decoded once, and not a second time for the validator.
type outlineCache [16]atomic.Pointer[[]byte]

const maxCachedOutlineBytes = 4 << 10

func (c *outlineCache) slot(outline []byte) *atomic.Pointer[[]byte] {
	return &c[len(outline)%len(c)]
}

func (c *outlineCache) has(outline []byte) bool {
	cached := c.slot(outline).Load()
	return cached != nil && bytes.Equal(*cached, outline)
}

func (c *outlineCache) add(outline []byte) {
	if len(outline) <= maxCachedOutlineBytes {
		c.slot(outline).Store(new(bytes.Clone(outline)))
	}
}
