package format

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"go.yaml.in/yaml/v4"
	"go.yaml.in/yaml/v4/plugin/loaderlimits"

	"nekoq/services/errs"
	"nekoq/warehouse/config/api"
)

// linear leaves out the library's search for repeated keys, which compares each key with
// each other one; checkKeys does it.
var linear = yaml.Options(yaml.WithV3Defaults(), yaml.WithUniqueKeys(false), yaml.WithPlugin(loaderlimits.New(loaderlimits.DepthFunc(checkYAMLDepth))))

// parseYAML takes one document or several; the value is that of the first.
func parseYAML(b []byte, mem budget) (any, error) {
	return readYAML(b, mem, func(b []byte) (any, error) { return parseDocuments(b, mem) })
}

// readYAML reserves the memory for a text and calls parse, and again with surrogate pairs joined if that fails.
func readYAML[T any](b []byte, mem budget, parse func([]byte) (T, error)) (v T, err error) {
	// The library reads UTF-16 too, in which admitYAML would find nothing.
	if bytes.HasPrefix(b, []byte("\xff\xfe")) || bytes.HasPrefix(b, []byte("\xfe\xff")) {
		if b, err = api.PlainText(b); err != nil {
			return v, err
		}
	}
	if err := admitYAML(b, mem); err != nil {
		return v, err
	}

	v, err = parse(b)
	if err != nil && mayHoldSurrogates(b) {
		return parse(joinSurrogates(b))
	}
	return v, err
}

// mayHoldSurrogates: JSON is YAML too, and may write a character as two escapes, which
// the library refuses. In quotes of the other kind they are the text that they look like,
// so they are joined only where there is no other way.
func mayHoldSurrogates(b []byte) bool {
	return bytes.Contains(b, []byte(`\ud`)) || bytes.Contains(b, []byte(`\uD`))
}

func parseDocuments(b []byte, mem budget) (first any, err error) {
	seen := 0
	err = eachDocument(b, mem, func(doc *yaml.Node) error {
		if err := checkKeys(doc); err != nil {
			return err
		}
		var v any
		err := doc.Load(&v, linear)
		if seen++; seen == 1 {
			first = v
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return first, nil
}

// eachDocument calls fn for the documents of a text, up to the first error.
func eachDocument(b []byte, mem budget, fn func(doc *yaml.Node) error) error {
	meter := yamlMeter{anchors: map[*yaml.Node]extent{}}
	docs, err := yaml.NewLoader(bytes.NewReader(withoutDirectives(b)), linear)
	for err == nil {
		var doc yaml.Node
		if err = docs.Load(&doc); errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = meter.admit(&doc, mem)
		}
		if err == nil {
			err = fn(&doc)
		}
	}
	if _, ofBudget := errors.AsType[*errs.Error](err); ofBudget {
		return err
	}

	text := strings.TrimPrefix(err.Error(), "yaml: ") // the reader knows the format
	return errors.New(text + cmp.Or(invisible(b), quotingHint(text)))
}

// quotingHint explains the parser's errors that usually come from a string without quotes.
func quotingHint(message string) string {
	switch {
	case strings.Contains(message, "unknown anchor"):
		return "; quote a string that begins with *"
	case strings.Contains(message, "cannot start any token"):
		return "; quote a string that begins with a character such as >, @ or %"
	case strings.Contains(message, "did not find expected ','"):
		return "; check the brackets and commas, and quote a string that contains any"
	}
	return ""
}

// invisible names what no editor shows and YAML does not take for spaces: tabs before a
// key, and no-break spaces.
func invisible(b []byte) string {
	number := 0
	for line := range bytes.Lines(b) {
		number++
		switch {
		case bytes.HasPrefix(bytes.TrimLeft(line, " "), []byte("\t")):
			return fmt.Sprintf("; line %d is indented with a tab, but YAML requires spaces", number)
		case bytes.Contains(line, []byte(":\u00a0")) || bytes.HasPrefix(bytes.TrimLeft(line, " "), []byte("\u00a0")):
			return fmt.Sprintf("; line %d contains a no-break space (U+00A0), but YAML requires a regular space", number)
		}
	}
	return ""
}

// checkKeys refuses a key that stands in a mapping twice. It makes texts of the other
// keys and of dates, as they are written, since JSON and its schemas have no others.
func checkKeys(n *yaml.Node) error {
	if n.Kind == yaml.ScalarNode && n.ShortTag() == "!!timestamp" && n.Style&yaml.TaggedStyle == 0 {
		n.Tag = "!!str"
	}
	if n.Kind == yaml.MappingNode {
		lines := make(map[string]int, len(n.Content)/2)
		for i := 0; i < len(n.Content); i += 2 {
			key := n.Content[i]
			if key.Kind != yaml.ScalarNode || key.ShortTag() == "!!merge" {
				continue
			}
			if line, twice := lines[key.Value]; twice {
				return duplicateKey(key.Value, key.Line, line)
			}
			lines[key.Value], key.Tag = key.Line, "!!str"
		}
	}

	for _, child := range n.Content {
		if err := checkKeys(child); err != nil {
			return err
		}
	}
	return nil
}

// decodeYAML reads the first document.
func decodeYAML(b []byte, to any, mem budget) error {
	doc, err := readYAML(b, mem, func(b []byte) (*yaml.Node, error) {
		var doc yaml.Node
		return &doc, yaml.Load(withoutDirectives(b), &doc, linear, yaml.WithSingleDocument())
	})
	if err != nil {
		return err
	}

	meter := yamlMeter{anchors: map[*yaml.Node]extent{}}
	if err := meter.admit(doc, mem); err != nil {
		return err
	}
	return doc.Load(to, linear)
}

// withoutDirectives makes comments of the lines such as "%YAML 1.2" before a document:
// the library refuses every version but 1.1, and directives that it does not know, where
// a reader is to go on. %TAG stays, and so does a version from 2 on.
func withoutDirectives(b []byte) []byte {
	out := b
	for at := 0; at < len(b); {
		line := b[at:]
		if end := bytes.IndexByte(line, '\n'); end >= 0 {
			line = line[:end+1]
		}

		switch text := bytes.TrimSpace(line); {
		case len(text) == 0 || text[0] == '#' || bytes.HasPrefix(line, []byte("%TAG")):
		case line[0] == '%' && (!bytes.HasPrefix(line, []byte("%YAML")) || bytes.HasPrefix(bytes.TrimSpace(line[len("%YAML"):]), []byte("1."))):
			if &out[0] == &b[0] {
				out = bytes.Clone(b)
			}
			out[at] = '#'
		default:
			// A document has begun. Directives can follow only behind its end.
			end := bytes.Index(b[at:], []byte("\n..."))
			if end < 0 {
				return out
			}
			at += end + 1
			line = b[at:]
			line = line[:max(bytes.IndexByte(line, '\n')+1, len("..."))]
		}
		at += len(line)
	}
	return out
}
