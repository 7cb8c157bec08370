package format

import "github.com/pelletier/go-toml/v2/unstable"

// tomlDocuments parses the one document of a TOML text.
func tomlDocuments(b []byte, mem budget) ([]*Node, error) {
	// The parser below sees only the syntax. This rejects keys and tables that are defined twice.
	if _, err := parseTOML(b, mem); err != nil {
		return nil, err
	}
	if err := mem.Grow(count(b, ",", "[", "=") * 2 * valueBytes); err != nil {
		return nil, err
	}

	r := tomlReader{lines: indexLines(b), children: map[tomlKey]*Node{}}
	root := &Node{Kind: Map, Line: 1}
	table := root
	var p unstable.Parser
	for p.Reset(b); p.NextExpression(); {
		switch e := p.Expression(); e.Kind {
		case unstable.KeyValue:
			r.assign(table, e)
		case unstable.Table:
			table, _ = r.descend(root, e)
		case unstable.ArrayTable:
			list, line := r.descend(root, e)
			table = &Node{Kind: Map, Line: line}
			list.Kind, list.Items = List, append(list.Items, table)
		}
	}
	return []*Node{root}, p.Error()
}

type tomlKey struct {
	parent *Node
	name   string
}

type tomlReader struct {
	lines    lineIndex
	children map[tomlKey]*Node
}

// descend returns the node that the dotted key of e names, and the line of the key. It creates what is missing.
func (r tomlReader) descend(n *Node, e *unstable.Node) (_ *Node, line int) {
	for parts := e.Key(); parts.Next(); {
		if n.Kind == List {
			n = n.Items[len(n.Items)-1]
		}
		key := tomlKey{n, string(parts.Node().Data)}
		line = r.lines.lineOf(int(parts.Node().Raw.Offset))
		if r.children[key] == nil {
			r.children[key] = &Node{Kind: Map, Line: line}
			n.Fields = append(n.Fields, Field{key.name, line, r.children[key]})
		}
		n = r.children[key]
	}
	return n, line
}

func (r tomlReader) assign(table *Node, e *unstable.Node) {
	n, _ := r.descend(table, e)
	r.fill(n, e.Value())
}

func (r tomlReader) fill(n *Node, value *unstable.Node) {
	if value.Raw.Length > 0 {
		n.Line = r.lines.lineOf(int(value.Raw.Offset))
	}

	switch value.Kind {
	case unstable.Array:
		n.Kind = List
		for items := value.Children(); items.Next(); {
			item := &Node{Line: n.Line}
			r.fill(item, items.Node())
			n.Items = append(n.Items, item)
		}
	case unstable.InlineTable:
		n.Kind = Map
		for fields := value.Children(); fields.Next(); {
			r.assign(n, fields.Node())
		}
	default:
		n.Kind, n.Text, n.Quoted = Scalar, string(value.Data), value.Kind == unstable.String
	}
}
