// Package fielddiff compares two definitions field by field, for the dry runs of the apply commands.
//
// It holds no state. The api packages of the services import it.
package fielddiff

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// FieldChange is a difference in one field.
type FieldChange struct {
	Path   string `json:"path" doc:"Path of the field, such as target.http.url or steps[1].filter."`
	Before string `json:"before,omitempty" doc:"Old value as JSON, shortened if it is long. Absent if the field was not set."`
	After  string `json:"after,omitempty" doc:"New value, in the same form."`
}

// Compare returns the differences between the JSON encodings of two values, ordered by path.
func Compare(before, after any) []FieldChange {
	return appendChanges(nil, "", decoded(before), decoded(after))
}

// A value with a longer path, or with more changes, counts as one change. That bounds the work and the result.
const maxPathBytes, maxChanges = 256, 1000

func appendChanges(changes []FieldChange, path string, before, after any) []FieldChange {
	oldFields, wasMap := before.(map[string]any)
	newFields, isMap := after.(map[string]any)
	oldItems, _ := before.([]any)
	newItems, _ := after.([]any)

	start := len(changes)
	switch {
	case reflect.DeepEqual(before, after):
		return changes
	case len(path) > maxPathBytes:
	case (wasMap || before == nil) && (isMap || after == nil) && len(oldFields)+len(newFields) > 0:
		names := slices.AppendSeq(slices.Collect(maps.Keys(oldFields)), maps.Keys(newFields))
		slices.Sort(names)
		for _, name := range slices.Compact(names) {
			field := strings.TrimPrefix(path+"."+name, ".")
			found := len(changes)
			changes = appendChanges(changes, field, oldFields[name], newFields[name])

			// In a filter or a template, null differs from an absent field.
			if _, was := oldFields[name]; len(changes) == found && !was {
				changes = append(changes, FieldChange{Path: field, After: "null"})
			} else if _, is := newFields[name]; len(changes) == found && !is {
				changes = append(changes, FieldChange{Path: field, Before: "null"})
			}
		}
	case len(oldItems) == len(newItems) && len(newItems) > 0:
		for i := 0; i < len(newItems) && len(changes)-start <= maxChanges; i++ {
			changes = appendChanges(changes, fmt.Sprintf("%s[%d]", path, i), oldItems[i], newItems[i])
		}
	}

	if found := len(changes) - start; found == 0 || found > maxChanges {
		return append(changes[:start], FieldChange{path, Text(before), Text(after)})
	}
	return changes
}

// Shorten cuts long values down to the part where they begin to differ. It returns changes.
func Shorten(changes []FieldChange) []FieldChange {
	const context, maxBytes = 40, 400
	for i := range changes {
		c := &changes[i]
		same := 0
		if max(len(c.Before), len(c.After)) <= maxBytes {
			continue
		}
		for same < min(len(c.Before), len(c.After)) && c.Before[same] == c.After[same] {
			same++
		}

		for _, text := range []*string{&c.Before, &c.After} {
			if same > context {
				*text = "..." + (*text)[same-context:]
			}
			if len(*text) > maxBytes {
				*text = (*text)[:maxBytes] + "..."
			}
			*text = strings.ToValidUTF8(*text, "")
		}
	}
	return changes
}

// Text returns the JSON of a request or a response, or "" for nil.
func Text(v any) string {
	if v == nil {
		return ""
	}
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(v) // such types always encode
	return strings.TrimSuffix(b.String(), "\n")
}

func decoded(v any) (out any) {
	decoder := json.NewDecoder(strings.NewReader(Text(v)))
	decoder.UseNumber()
	_ = decoder.Decode(&out) // fails only for nil
	return out
}
