package format

import (
	"errors"
	"fmt"
	"time"

	"github.com/BurntSushi/toml"
)

func parseTOML(b []byte, mem budget) (any, error) {
	var v map[string]any
	if err := decodeTOML(b, &v, mem); err != nil {
		return nil, err
	}
	return plainDates(v), nil
}

// TOMLError is a syntax error with its position.
type TOMLError struct {
	Line, Column int
	Message      string
}

func (e *TOMLError) Error() string {
	return fmt.Sprintf("line %d, column %d: %s", e.Line, e.Column, e.Message)
}

func decodeTOML(b []byte, to any, mem budget) error {
	if err := admitTOML(b, mem); err != nil {
		return err
	}
	return unmarshalTOML(b, to)
}

// unmarshalTOML calls the library, which is safe only for a text that was measured.
func unmarshalTOML(b []byte, to any) error {
	err := toml.Unmarshal(b, to)
	if at, ok := errors.AsType[toml.ParseError](err); ok {
		return &TOMLError{at.Position.Line, at.Position.Col, at.Message}
	}
	return err
}

// plainDates writes dates and times without a zone as they stand in the file. The
// library gives them in zones of these names.
func plainDates(v any) any {
	switch x := v.(type) {
	case map[string]any:
		for k := range x {
			x[k] = plainDates(x[k])
		}
	case []any:
		for i := range x {
			x[i] = plainDates(x[i])
		}
	case []map[string]any:
		for i := range x {
			plainDates(x[i])
		}
	case time.Time:
		switch x.Location().String() {
		case "date-local":
			return x.Format(time.DateOnly)
		case "time-local":
			return x.Format("15:04:05.999999999")
		case "datetime-local":
			return x.Format("2006-01-02T15:04:05.999999999")
		}
	}
	return v
}
