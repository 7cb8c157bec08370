package doors

import (
	"nekoq/services/errs"
)

// maxJSONDepth bounds the nesting of objects and arrays.
const maxJSONDepth = 1000

// JSONCounter measures JSON before it is decoded, for listeners whose decoders build a tree: there a
// few bytes of input cost a hundred of memory. It leaves syntax errors to the decoder. The limits apply
// to each top-level value of a stream.
type JSONCounter struct {
	MaxValues   int // in one document
	MaxElements int // in one array or object

	values            int
	elements          []int // element count of each open array and object
	inString, escaped bool
}

// Write scans the next part of the input. It fails with too_large if a limit is exceeded.
func (c *JSONCounter) Write(p []byte) (int, error) {
	for i, b := range p {
		switch {
		case c.escaped:
			c.escaped = false
		case c.inString:
			c.escaped, c.inString = b == '\\', b != '"'
		case b == '"':
			c.inString = true
		case b == '{', b == '[', b == '}', b == ']', b == ',':
			if err := c.count(b); err != nil {
				return i, err
			}
		}
	}
	return len(p), nil
}

func (c *JSONCounter) count(delimiter byte) error {
	depth := len(c.elements)
	switch {
	case delimiter == '{' || delimiter == '[':
		if depth == 0 {
			c.values = 0
		}
		c.elements = append(c.elements, 1)
		if depth == maxJSONDepth {
			return errJSONTooLarge(maxJSONDepth, "levels of nesting")
		}
	case depth == 0:
		return nil
	case delimiter == ',':
		if c.elements[depth-1]++; c.elements[depth-1] > c.MaxElements {
			return errJSONTooLarge(c.MaxElements, "elements in one array or object")
		}
	default:
		c.elements = c.elements[:depth-1]
		return nil
	}

	if c.values++; c.values > c.MaxValues {
		return errJSONTooLarge(c.MaxValues, "values")
	}
	return nil
}

func errJSONTooLarge(limit int, unit string) error {
	return errs.New(errs.TooLarge, "body: exceeds the limit of %d %s; send less in one request", limit, unit).With(errs.Detail{Field: "body"})
}
