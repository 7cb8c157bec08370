package format

import (
	"bytes"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"nekoq/internal/textfile"
)

const (
	// maxExpandedBytes limits a text with its aliases expanded. Each node counts as its text plus nodeBytes.
	maxExpandedBytes = 4 * MaxFileBytes
	nodeBytes        = 32

	// maxTagDirectives limits %TAG lines, which the library searches for each tag.
	maxTagDirectives = 100

	yamlValueBytes = 512 // memory per value, including its tokens and nodes
	yamlTokenBytes = 320 // memory per token in a growing slice
	yamlCopyBytes  = 128 // memory per node that an alias or a merge key repeats

	// yamlBreaks are the characters that end a line for the library.
	yamlBreaks = "\n\r\u0085\u2028\u2029"
)

// admitYAML reserves the memory for parsing a text, apart from what its aliases repeat.
func admitYAML(b []byte, mem budget) error {
	prefix, err := longestTagDirective(b)
	if err != nil {
		return err
	}

	values := countValues(b) - count(b, "\n", "=") + countLines(b) + count(b, "\u0085", "\u2028", "\u2029")
	values += count(b, ":,", ":\n", ":\r", ":\t", "-\t", "?\t", "?,") // a key without a value makes two nodes
	values += count(b, `":`, "':") - count(b, `": `, "': ")           // as in JSON, no space need follow
	return mem.Grow(textCopies*len(b) + max(values*yamlValueBytes, countTokens(b)*yamlTokenBytes) + count(b, "!")*prefix)
}

// countTokens estimates the tokens of a text. The library queues all tokens of what may yet turn out to be
// a key, even if they form no values.
func countTokens(b []byte) int {
	tokens := count(b, `"`, "'")/2 + count(b, "&", "*", "!", "[", "{") + count(b, ",", "]", "}")*3/2
	for i := 1; i < len(b); i++ {
		if b[i] != ':' {
			continue
		}
		if before, _ := utf8.DecodeLastRune(b[:i]); !unicode.IsLetter(before) && !unicode.IsDigit(before) { // not in a time or a URL
			tokens += 2
		}
	}
	return tokens
}

// longestTagDirective returns the length of the longest %TAG line. Each tag gets a copy of its prefix.
func longestTagDirective(b []byte) (longest int, err error) {
	if !bytes.Contains(b, []byte("%TAG")) {
		return 0, nil
	}

	distinct := map[string]bool{} // each document of a stream repeats its directives
	for line := range bytes.FieldsFuncSeq(b, func(r rune) bool { return strings.ContainsRune(yamlBreaks, r) }) {
		if !bytes.HasPrefix(textfile.TrimMark(line), []byte("%TAG")) {
			continue
		}
		distinct[string(line)] = true
		if len(distinct) > maxTagDirectives {
			return 0, fmt.Errorf("the %%TAG directives exceed the limit of %d; use fewer", maxTagDirectives)
		}
		longest = max(longest, len(line))
	}
	return longest, nil
}

// yamlMeter measures the documents of a text with their aliases and merge keys expanded, without
// expanding them.
type yamlMeter struct {
	anchors  map[*yaml.Node]extent
	expanded int // bytes so far, as maxExpandedBytes counts them
	repeated int // bytes of memory for what aliases and merge keys repeat
}

// extent is the size of a node with its aliases expanded.
type extent struct {
	size
	entries size // the part that a merge key copies
	depth   int
}

type size struct{ expanded, memory int }

func (s *size) add(other size) {
	s.expanded += other.expanded
	s.memory += other.memory
}

// admit checks the limits of the next document, and reserves the memory for expanding it.
func (m *yamlMeter) admit(doc *yaml.Node, mem budget) error {
	m.repeated = 0
	if _, err := m.measure(doc); err != nil {
		return err
	}
	return mem.Grow(m.repeated)
}

// measure recurses no deeper than the parser did, since it does not follow aliases.
func (m *yamlMeter) measure(n *yaml.Node) (extent, error) {
	if n.Kind == yaml.AliasNode {
		e, ok := m.anchors[n.Alias]
		if !ok {
			return e, fmt.Errorf("line %d: the alias *%s is inside its own anchor", n.Line, n.Value)
		}
		return e, m.repeat(n, e.size)
	}

	e := extent{size: size{nodeBytes + len(n.Value), yamlCopyBytes}}
	if n.Tag == "!!binary" { // it is decoded for each alias, while other strings are shared
		e.memory += len(n.Value)
	}
	m.expanded += e.expanded

	for i, child := range n.Content {
		c, err := m.measure(child)
		if err != nil {
			return e, err
		}
		e.add(c.size)
		e.depth = max(e.depth, c.depth+1)

		switch {
		case n.Kind != yaml.MappingNode:
			e.entries.add(c.entries)
		case i%2 == 0:
			e.entries.add(size{c.expanded, c.memory + yamlCopyBytes})
		case n.Content[i-1].Value == "<<" || n.Content[i-1].ShortTag() == "!!merge":
			e.entries.add(c.entries)
			e.add(c.entries)
			if err := m.repeat(child, c.entries); err != nil {
				return e, err
			}
		}
	}

	if e.depth > maxDepth && n.Kind != yaml.DocumentNode {
		return e, fmt.Errorf("line %d: %w", n.Line, errYAMLDepth)
	}
	if n.Anchor != "" {
		m.anchors[n] = e
	}
	return e, nil
}

func (m *yamlMeter) repeat(at *yaml.Node, s size) error {
	m.repeated += s.memory
	if m.expanded += s.expanded; m.expanded > maxExpandedBytes {
		return fmt.Errorf("line %d: with its aliases expanded the file is larger than the limit of %d bytes", at.Line, maxExpandedBytes)
	}
	return nil
}

var errYAMLDepth = fmt.Errorf("mappings and sequences are nested more than %d levels deep; flatten them", maxDepth)

// checkYAMLDepth stops the library's parser before its stack grows large.
func checkYAMLDepth(depth int, _ *yaml.DepthContext) error {
	if depth > maxDepth {
		return errYAMLDepth
	}
	return nil
}
