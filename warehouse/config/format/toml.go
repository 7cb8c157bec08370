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
	return formatLocalTimes(v), nil
}

// TOMLError is a syntax error with its position.
type TOMLError struct {
	Line, Column int
	Message      string
}

func (e *TOMLError) Error() string {
	return fmt.Sprintf("line %d, column %d: %s", e.Line, e.Column, e.Message)
}

func decodeTOML(b []byte, dst any, mem budget) error {
	if err := admitTOML(b, mem); err != nil {
		return err
	}
	return unmarshalTOML(b, dst)
}

// unmarshalTOML calls the library, which is safe only for a text that was measured.
func unmarshalTOML(b []byte, dst any) error {
	err := toml.Unmarshal(b, dst)
	if parseErr, ok := errors.AsType[toml.ParseError](err); ok {
		return &TOMLError{parseErr.Position.Line, parseErr.Position.Col, parseErr.Message}
	}
	return err
}

// formatLocalTimes replaces the dates and times without a zone in v with their text. The library marks
// them with special zone names.
func formatLocalTimes(v any) any {
	switch x := v.(type) {
	case map[string]any:
		for k := range x {
			x[k] = formatLocalTimes(x[k])
		}
	case []any:
		for i := range x {
			x[i] = formatLocalTimes(x[i])
		}
	case []map[string]any:
		for i := range x {
			formatLocalTimes(x[i])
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
