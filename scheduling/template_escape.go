package scheduling

import (
	"fmt"
	"maps"
	"mime"
	"slices"
	"strings"
	"text/template/parse"

	"nekoq/scheduling/internal/escape"
)

// Each action of a template inserts one value. Once the text is complete, each value is escaped for its
// context, such as a URL path or a JSON string.

// Results of functions carry their encoding in their type, through pipelines and variables.
type (
	rawText  string // result of raw
	urlText  string // result of urlquery
	jsonText string // result of json and js
)

// keepEncoding marks the result of print or printf with the encoding of its arguments. A template that
// encodes the arguments builds the syntax itself, so the result must not be escaped again.
func keepEncoding(result string, args []any) any {
	var isURL, isJSON bool
	for _, arg := range args {
		switch arg.(type) {
		case rawText:
			return rawText(result)
		case urlText:
			isURL = true
		case jsonText:
			isJSON = true
		}
	}

	switch {
	case isURL && isJSON:
		return rawText(result)
	case isURL:
		return urlText(result)
	case isJSON:
		return jsonText(result)
	}
	return result
}

// insertMethod names the method of rendering that prints the result of an action, "" if the action prints
// nothing or a constant.
func insertMethod(pipe *parse.PipeNode) string {
	if len(pipe.Decl) > 0 {
		return ""
	}

	last := pipe.Cmds[len(pipe.Cmds)-1].Args
	if _, constant := last[0].(*parse.StringNode); constant {
		return ""
	}
	if len(last) == 2 && last[1].Type() == parse.NodeString && strings.HasSuffix(last[0].String(), ".Format") {
		return "InsertTime"
	}
	return "Insert"
}

// Insert writes a value to the output and records its position for escaping. Only a raw value is returned
// for the template to print. Insert is exported for package template.
func (r *rendering) Insert(value any) (string, error) {
	switch v := value.(type) {
	case rawText:
		return string(v), nil
	case urlText:
		return "", r.insert(string(v), escape.URLEncoded)
	case jsonText:
		return "", r.insert(string(v), escape.JSONEncoded)
	}
	return "", r.insert(fmt.Sprint(value), escape.Plain)
}

// InsertTime is Insert for a formatted time.
func (r *rendering) InsertTime(value string) (string, error) { return "", r.insert(value, escape.Time) }

func (r *rendering) insert(value string, kind escape.Kind) error {
	from := r.out.text.Len()
	r.out.values = append(r.out.values, escape.Value{
		From:           from,
		To:             from + len(value),
		Kind:           kind,
		FromDefinition: r.run.legacy && r.run.isStored(value),
	})
	_, err := r.out.Write([]byte(value))
	return err
}

// escaper escapes the inserted values of a rendered text.
type escaper func(*escape.Text) (string, error)

func noEscape(t *escape.Text) (string, error) { return t.Rendered, nil }

// escaperFor returns the escaper for a content type. Without a content type, JSON is detected from the text.
func escaperFor(contentType string) escaper {
	return func(t *escape.Text) (string, error) {
		media, _, _ := mime.ParseMediaType(contentType)
		isForm := media == "application/x-www-form-urlencoded"
		isJSON := strings.HasSuffix(media, "json")

		switch {
		case (media == "" || isJSON || isForm) && t.IsJSON(isJSON):
			return t.JSON(), nil
		case isForm:
			return t.Form(), nil
		}
		return t.Rendered, nil
	}
}

func contentTypeOf(headers map[string]string) string {
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		if strings.EqualFold(name, "Content-Type") {
			return headers[name]
		}
	}
	return ""
}
