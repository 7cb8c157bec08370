package steps

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/itchyny/gojq"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/rawjson"
	"nekoq/pipelines/steps/internal/event"
	"nekoq/pipelines/steps/internal/template"
	"nekoq/services/sandbox"
)

// compileJQ passes no options, so a program has no environment, further inputs or modules.
func compileJQ(text string) (program, error) {
	query, err := gojq.Parse(text)
	if syntax, ok := errors.AsType[*gojq.ParseError](err); ok {
		return nil, fmt.Errorf("%w at byte %d of the program", err, syntax.Offset)
	} else if err != nil {
		return nil, err
	}
	code, err := gojq.Compile(query)
	if err != nil {
		return nil, err
	}

	return func(e *event.Event, o *outcome) (err error) {
		whole := e.Whole()
		if err := e.Err(); err != nil {
			return err
		}
		input := whole.Decode()
		e.Load(&connector.Record{}) // frees the index

		sandbox.RestartTimer()
		o.data, err = runJQ(code, input)
		return err
	}, nil
}

func runJQ(code *gojq.Code, input any) (results [][]byte, err error) {
	size := 0
	for values := code.Run(input); ; {
		v, ok := values.Next()
		if !ok {
			return results, nil
		}
		if err, ok := v.(error); ok {
			if halt, ok := errors.AsType[*gojq.HaltError](err); ok && halt.ExitCode() == 0 {
				return results, nil
			}
			return nil, printable(err)
		}

		data, err := appendJSON(nil, v, 0)
		if err != nil {
			return nil, err
		}
		if results, size = append(results, data), size+len(data); len(results) > MaxResults || size > MaxResultBytes {
			return nil, errTooManyResults
		}
	}
}

// printable replaces an error whose value cannot be encoded: its Error method would try without a limit.
func printable(err error) error {
	if raised, ok := errors.AsType[gojq.ValueError](err); ok {
		if _, err := appendJSON(nil, raised.Value(), 0); err != nil {
			return fmt.Errorf("error with a value that cannot be shown: %w", err)
		}
	}
	return err
}

// appendJSON encodes a result. Unlike gojq.Marshal it stops at the size limit, which a small value with
// shared parts can exceed by far, and rejects what JSON cannot hold instead of replacing it.
func appendJSON(out []byte, v any, depth int) (_ []byte, err error) {
	if depth >= rawjson.MaxDepth {
		return nil, fmt.Errorf("a result is nested more than %d levels deep", rawjson.MaxDepth)
	}
	if f, ok := v.(float64); ok && (math.IsNaN(f) || math.IsInf(f, 0)) {
		return nil, fmt.Errorf("a result contains %v, which is not a JSON number", f)
	}

	switch v := v.(type) {
	case string:
		if !utf8.ValidString(v) {
			return nil, fmt.Errorf("a result contains %.40q, which is not valid UTF-8", v)
		}
		out = rawjson.AppendString(out, v)
	case []any:
		out = append(out, '[')
		for i, element := range v {
			if out, err = appendJSON(appendComma(out, i), element, depth+1); err != nil {
				return nil, err
			}
		}
		out = append(out, ']')
	case map[string]any:
		out = append(out, '{')
		for i, name := range slices.Sorted(maps.Keys(v)) {
			if out, err = appendJSON(appendComma(out, i), name, depth); err != nil {
				return nil, err
			}
			if out, err = appendJSON(append(out, ':'), v[name], depth+1); err != nil {
				return nil, err
			}
		}
		out = append(out, '}')
	default:
		scalar, _ := gojq.Marshal(v) // never fails
		out = append(out, scalar...)
	}

	if len(out) > api.MaxRecordBytes {
		return nil, template.ErrTooLarge
	}
	return out, nil
}

func appendComma(out []byte, index int) []byte {
	if index == 0 {
		return out
	}
	return append(out, ',')
}
