package format

import (
	"bytes"
	"fmt"
	"slices"

	"nekoq/services/memory"
	"nekoq/warehouse/config/api"
)

// Kind is the kind of a Node.
type Kind int

// The kinds of nodes.
const (
	Null Kind = iota
	Scalar
	List
	Map
)

// Node is a value of a YAML, JSON or TOML file with its position. A scalar is its text as written:
// only the field that receives it knows whether 1.10 is a number or a version.
type Node struct {
	Kind    Kind
	Line    int
	Text    string  // a Scalar's text, or a Null's spelling
	Items   []*Node // a List's items
	Fields  []Field // a Map's entries, in file order
	Quoted  bool    // explicitly a string: in JSON or TOML, or in YAML through quotes, a block or a tag
	Aliased bool    // a YAML alias refers to this node
}

// Field is an entry of a map.
type Field struct {
	Name  string
	Line  int
	Value *Node
}

// Get returns the value of a field, or nil. n may be nil.
func (n *Node) Get(name string) *Node {
	if n == nil {
		return nil
	}
	for _, f := range n.Fields {
		if f.Name == name {
			return f.Value
		}
	}
	return nil
}

// Documents parses all documents of a text that FileText returned. If typ is not JSON, YAML or TOML, the
// format is detected from the text.
func Documents(typ string, b []byte) ([]*Node, error) {
	if typ == api.TOML {
		return tomlDocuments(b, processBudget())
	}

	// JSON is nearly YAML, but YAML folds or rejects some characters in strings.
	docs, jsonErr := jsonDocuments(b, processBudget())
	if jsonErr == nil {
		return docs, nil
	}
	docs, err := yamlDocuments(b, processBudget())
	if err != nil && typ == api.JSON {
		return nil, jsonErr
	}

	isYAML := err == nil && !slices.ContainsFunc(docs, func(n *Node) bool { return n.Kind == Scalar })
	if !isYAML && typ != api.YAML {
		if docs, err := tomlDocuments(b, processBudget()); err == nil {
			return docs, nil
		}
	}
	return docs, err
}

// DocumentsWithin is Documents for YAML or JSON in a request. It reserves its memory as ParseWithin does.
func DocumentsWithin(scratch *memory.Scratch, b []byte) ([]*Node, error) {
	if docs, err := jsonDocuments(b, scratch); err == nil {
		return docs, nil
	}
	return yamlDocuments(b, scratch)
}

// lineIndex holds the offsets of a text's line feeds.
type lineIndex []int

func indexLines(b []byte) (index lineIndex) {
	index = make(lineIndex, 0, count(b, "\n")+1)
	end := 0
	for line := range bytes.Lines(b) {
		end += len(line)
		index = append(index, end-1)
	}
	return index
}

// lineOf returns the line of the byte at an offset.
func (index lineIndex) lineOf(offset int) int {
	i, _ := slices.BinarySearch(index, offset)
	return i + 1
}

func duplicateKey(name string, line, first int) error {
	return fmt.Errorf("line %d: duplicate key %q, first defined in line %d", line, name, first)
}
