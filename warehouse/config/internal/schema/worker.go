package schema

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/format"
)

const (
	resourceName = "nekoq:schema"
	maxFindings  = 20
)

// handle runs in a worker. A request is the length of the schema, the schema and an optional content. The
// error is about the schema, and the response describes how the content fails to match.
func handle(request []byte) ([]byte, error) {
	size, texts := binary.BigEndian.Uint32(request), request[4:]
	compiled, err := compile(texts[:size])
	if err != nil {
		return nil, errors.New(formatError(err))
	}
	content := texts[size:]
	if len(content) == 0 {
		return nil, nil
	}

	v, err := jsonschema.UnmarshalJSON(bytes.NewReader(content))
	if err == nil {
		err = compiled.Validate(v)
	}
	if err != nil {
		return []byte(cmp.Or(formatError(err), "validation failed")), nil
	}
	return nil, nil
}

func compile(text []byte) (*jsonschema.Schema, error) {
	doc, err := format.Parse(api.JSON, text)
	if err != nil {
		return nil, err
	}

	c := jsonschema.NewCompiler()
	c.UseLoader(noRemote{})
	if err := c.AddResource(resourceName, doc); err != nil {
		return nil, err
	}
	return c.Compile(resourceName)
}

// noRemote keeps schemas from reading files and from calling other servers.
type noRemote struct{}

func (noRemote) Load(url string) (any, error) {
	return nil, fmt.Errorf("%q: a schema cannot reference external documents", url)
}

// formatError shortens an error of the library to the locations and reasons of its first findings.
func formatError(err error) string {
	if bad, ok := errors.AsType[*jsonschema.SchemaValidationError](err); ok {
		err = bad.Err
	}
	findings, isFinding := errors.AsType[*jsonschema.ValidationError](err)
	if isFinding {
		keepFirstFindings(findings, maxFindings)
	}

	text := strings.TrimSpace(err.Error())
	if isFinding {
		_, text, _ = strings.Cut(text, "\n") // the first line names the schema only
		text = strings.TrimPrefix(strings.TrimSpace(text), "- ")
	}

	// A finding quotes its value, and gives the reason after it.
	const keep = 1900
	if len(text) > 2*keep {
		text = strings.ToValidUTF8(text[:keep]+" ... "+text[len(text)-keep:], "")
	}
	return strings.ReplaceAll(text, resourceName+"#", "the schema")
}

// keepFirstFindings cuts a tree of findings after n leaves, and returns how many more would have fitted.
func keepFirstFindings(e *jsonschema.ValidationError, n int) int {
	if len(e.Causes) == 0 {
		return n - 1
	}
	for i, cause := range e.Causes {
		if n = keepFirstFindings(cause, n); n == 0 {
			e.Causes = e.Causes[:i+1]
			break
		}
	}
	return n
}
