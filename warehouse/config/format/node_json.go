package format

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// jsonDocuments parses one value or several, as jq writes them.
func jsonDocuments(b []byte, mem budget) (docs []*Node, err error) {
	if err := mem.Grow(measureJSON(b) + countLines(b)*stringBytes); err != nil {
		return nil, err
	}

	// Validate first, because Decoder.Token neither limits the depth nor reports the position of an error.
	total := 0
	for values := json.NewDecoder(bytes.NewReader(b)); ; total++ {
		err := values.Decode(new(json.RawMessage))
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			_, errWithPosition := parseJSON(b)
			return nil, errWithPosition
		}
		if err := mem.Grow(valueBytes); err != nil {
			return nil, err
		}
	}

	r := jsonReader{json.NewDecoder(bytes.NewReader(b)), indexLines(b)}
	r.UseNumber()
	for range total {
		doc, err := r.value()
		if err != nil {
			return nil, err
		}
		docs = append(docs, doc)
	}
	return docs, nil
}

type jsonReader struct {
	*json.Decoder
	lines lineIndex
}

func (r jsonReader) value() (*Node, error) {
	token, err := r.Token()
	if err != nil {
		return nil, err
	}

	n := &Node{Line: r.lines.lineOf(int(r.InputOffset()) - 1)}
	switch token {
	case nil:
		n.Text = "null"
	case json.Delim('['):
		err = r.list(n)
	case json.Delim('{'):
		err = r.object(n)
	default:
		n.Kind, n.Text = Scalar, fmt.Sprint(token)
		_, n.Quoted = token.(string)
	}
	return n, err
}

func (r jsonReader) list(n *Node) error {
	n.Kind = List
	for r.More() {
		item, err := r.value()
		if err != nil {
			return err
		}
		n.Items = append(n.Items, item)
	}
	_, err := r.Token()
	return err
}

func (r jsonReader) object(n *Node) error {
	n.Kind = Map
	lines := map[string]int{}
	for r.More() {
		key, err := r.value()
		if err != nil {
			return err
		}
		if first, duplicate := lines[key.Text]; duplicate {
			return duplicateKey(key.Text, key.Line, first)
		}
		lines[key.Text] = key.Line

		value, err := r.value()
		if err != nil {
			return err
		}
		n.Fields = append(n.Fields, Field{key.Text, key.Line, value})
	}
	_, err := r.Token()
	return err
}
