package schema

import (
	"slices"
	"strconv"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
)

// keepCommonFindings removes the findings about values that differ between two documents. It reports whether any remains.
func keepCommonFindings(e *jsonschema.ValidationError, a, b any) bool {
	if differAt(a, b, e.InstanceLocation) && len(e.Causes) == 0 {
		return false
	}

	all := len(e.Causes)
	e.Causes = slices.DeleteFunc(e.Causes, func(cause *jsonschema.ValidationError) bool { return !keepCommonFindings(cause, a, b) })
	switch e.ErrorKind.(type) {
	case *kind.AnyOf, *kind.OneOf, *kind.Contains:
		return len(e.Causes) == all // otherwise one alternative may match
	}
	return all == 0 || len(e.Causes) > 0
}

// differAt reports whether two documents have different scalars, keys or lengths at a location of the first.
func differAt(a, b any, location []string) bool {
	switch a := a.(type) {
	case map[string]any:
		b, _ := b.(map[string]any)
		if len(location) > 0 {
			child, exists := b[location[0]]
			return !exists || differAt(a[location[0]], child, location[1:])
		}
		for key := range a {
			if _, exists := b[key]; !exists {
				return true
			}
		}
		return false

	case []any:
		b, _ := b.([]any)
		if len(a) != len(b) || len(location) == 0 {
			return len(a) != len(b)
		}
		i, err := strconv.Atoi(location[0])
		return err != nil || i >= len(a) || differAt(a[i], b[i], location[1:])
	}
	return a != b
}
