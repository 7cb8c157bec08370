package format

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

func yamlDocuments(b []byte, mem budget) ([]*Node, error) {
	return readYAML(b, mem, func(b []byte) (docs []*Node, err error) {
		r := yamlReader{anchors: map[*yaml.Node]*Node{}}
		err = eachDocument(b, mem, func(doc *yaml.Node) error {
			for _, content := range doc.Content {
				n, err := r.value(content)
				if err != nil {
					return err
				}
				docs = append(docs, n)
			}
			return nil
		})
		return docs, err
	})
}

// yamlReader resolves aliases and merge keys. Aliases share the node of their anchor.
type yamlReader struct {
	anchors map[*yaml.Node]*Node
}

func (r *yamlReader) value(y *yaml.Node) (n *Node, err error) {
	if y.Kind == yaml.AliasNode {
		n = r.anchors[y.Alias] // yamlMeter has checked that the anchor exists
		n.Aliased = true
		return n, nil
	}

	n = &Node{Line: y.Line}
	switch {
	case y.Style&yaml.TaggedStyle != 0 && !strings.HasPrefix(y.ShortTag(), "!!"):
		err = fmt.Errorf("line %d: the tag %s is not supported; quote a string that begins with an exclamation mark", y.Line, y.Tag)
	case y.Kind == yaml.MappingNode:
		err = r.mapping(n, y)
	case y.Kind == yaml.SequenceNode:
		err = r.sequence(n, y)
	case y.ShortTag() == "!!null":
		n.Text = y.Value
	case y.ShortTag() == "!!binary":
		n.Kind, n.Quoted = Scalar, true
		if y.Load(&n.Text, yamlOptions) != nil || !utf8.ValidString(n.Text) {
			err = fmt.Errorf("line %d: the !!binary value is not base64-encoded UTF-8 text", y.Line)
		}
	default:
		n.Kind, n.Text = Scalar, y.Value
		n.Quoted = y.Style != 0 && y.ShortTag() == "!!str"
	}

	if y.Anchor != "" {
		r.anchors[y] = n
	}
	return n, err
}

func (r *yamlReader) sequence(n *Node, y *yaml.Node) error {
	n.Kind = List
	for _, child := range y.Content {
		item, err := r.value(child)
		if err != nil {
			return err
		}
		n.Items = append(n.Items, item)
	}
	return nil
}

func (r *yamlReader) mapping(n *Node, y *yaml.Node) error {
	n.Kind = Map
	lines := map[string]int{}
	var merged []*Node
	for i := 0; i < len(y.Content); i += 2 {
		key, err := r.value(y.Content[i])
		if err != nil {
			return err
		}
		value, err := r.value(y.Content[i+1])
		if err != nil {
			return err
		}

		line, isMerge := y.Content[i].Line, y.Content[i].ShortTag() == "!!merge"
		switch first, duplicate := lines[key.Text]; {
		case key.Kind == Map || key.Kind == List:
			return fmt.Errorf("line %d: a key must be a string; quote a value that begins with {{", line)
		case isMerge && value.Kind == List:
			merged = append(merged, value.Items...)
		case isMerge:
			merged = append(merged, value)
		case duplicate:
			return duplicateKey(key.Text, line, first)
		default:
			lines[key.Text] = line
			n.Fields = append(n.Fields, Field{key.Text, line, value})
		}
	}

	// The mapping's own keys win over merged ones, and earlier merged ones over later ones.
	for _, from := range merged {
		if from.Kind != Map {
			return fmt.Errorf("line %d: << can only merge mappings", y.Line)
		}
		for _, f := range from.Fields {
			if _, has := lines[f.Name]; !has {
				lines[f.Name] = f.Line
				n.Fields = append(n.Fields, f)
			}
		}
	}
	return nil
}
