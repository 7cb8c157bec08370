package format

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
	"go.yaml.in/yaml/v4/plugin/loaderlimits"

	"nekoq/services/errs"
	"nekoq/warehouse/config/api"
)

// yamlOptions limits the depth, and disables the library's quadratic check for duplicate keys. checkKeysAndRetag
// does that in linear time.
var yamlOptions = yaml.Options(yaml.WithV3Defaults(), yaml.WithUniqueKeys(false),
	yaml.WithPlugin(loaderlimits.New(loaderlimits.DepthFunc(checkYAMLDepth))))

// parseYAML validates all documents of a text and returns the value of the first.
func parseYAML(b []byte, mem budget) (any, error) {
	return readYAML(b, mem, func(b []byte) (any, error) { return parseDocuments(b, mem) })
}

// readYAML reserves the memory for a text and calls parse, and again with surrogate pairs joined if that fails.
func readYAML[T any](b []byte, mem budget, parse func([]byte) (T, error)) (v T, err error) {
	// The library also accepts UTF-16, which admitYAML cannot measure.
	if !utf8.Valid(b) {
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

// mayHoldSurrogates reports whether b may contain an escaped surrogate pair. Such pairs are valid JSON,
// and thus YAML, but the library rejects them. In single quotes they are literal text, so readYAML joins
// them only after parsing has failed.
func mayHoldSurrogates(b []byte) bool {
	return bytes.Contains(b, []byte(`\ud`)) || bytes.Contains(b, []byte(`\uD`))
}

func parseDocuments(b []byte, mem budget) (first any, err error) {
	seen := 0
	err = eachDocument(b, mem, func(doc *yaml.Node) error {
		if err := checkKeysAndRetag(doc); err != nil {
			return err
		}
		var v any
		err := doc.Load(&v, yamlOptions)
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
	docs, err := yaml.NewLoader(bytes.NewReader(withoutDirectives(b)), yamlOptions)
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
	if _, isBudgetErr := errors.AsType[*errs.Error](err); isBudgetErr {
		return err
	}

	text := strings.TrimPrefix(err.Error(), "yaml: ") // the user knows the format
	return errors.New(text + cmp.Or(whitespaceHint(b), quotingHint(text)))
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

// whitespaceHint returns a hint about the first line with whitespace that looks like spaces but is not
// accepted by YAML: a tab in the indentation, or a no-break space.
func whitespaceHint(b []byte) string {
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

// checkKeysAndRetag rejects duplicate keys in mappings. It also tags keys and timestamps as strings, because JSON
// and JSON Schema have only string keys and no dates.
func checkKeysAndRetag(n *yaml.Node) error {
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
			if line, duplicate := lines[key.Value]; duplicate {
				return duplicateKey(key.Value, key.Line, line)
			}
			lines[key.Value], key.Tag = key.Line, "!!str"
		}
	}

	for _, child := range n.Content {
		if err := checkKeysAndRetag(child); err != nil {
			return err
		}
	}
	return nil
}

// decodeYAML reads the first document.
func decodeYAML(b []byte, dst any, mem budget) error {
	doc, err := readYAML(b, mem, func(b []byte) (*yaml.Node, error) {
		var doc yaml.Node
		return &doc, yaml.Load(withoutDirectives(b), &doc, yamlOptions, yaml.WithSingleDocument())
	})
	if err != nil {
		return err
	}

	meter := yamlMeter{anchors: map[*yaml.Node]extent{}}
	if err := meter.admit(doc, mem); err != nil {
		return err
	}
	return doc.Load(dst, yamlOptions)
}

// withoutDirectives comments out directives such as "%YAML 1.2". The library rejects unknown directives
// and all versions but 1.1, although a parser should continue. %TAG and versions other than 1.x are kept.
func withoutDirectives(b []byte) []byte {
	out := b
	for pos := 0; pos < len(b); {
		line := b[pos:]
		if end := bytes.IndexByte(line, '\n'); end >= 0 {
			line = line[:end+1]
		}

		switch text := bytes.TrimSpace(line); {
		case len(text) == 0 || text[0] == '#' || bytes.HasPrefix(line, []byte("%TAG")):
		case line[0] == '%' && (!bytes.HasPrefix(line, []byte("%YAML")) || bytes.HasPrefix(bytes.TrimSpace(line[len("%YAML"):]), []byte("1."))):
			if &out[0] == &b[0] {
				out = bytes.Clone(b)
			}
			out[pos] = '#'
		default:
			// Skip to the end marker of this document, since directives can only follow that.
			end := bytes.Index(b[pos:], []byte("\n..."))
			if end < 0 {
				return out
			}
			pos += end + 1
			line = b[pos:]
			line = line[:max(bytes.IndexByte(line, '\n')+1, len("..."))]
		}
		pos += len(line)
	}
	return out
}
