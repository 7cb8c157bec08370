package format

import (
	"regexp"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v4"
)

// YAML encodes a document that was parsed from JSON. Numbers keep their digits, and keys their order.
func YAML(doc *Node) (string, error) {
	var out strings.Builder
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	if err := encoder.Encode(yamlNode(doc)); err != nil {
		return "", err
	}
	err := encoder.Close()
	return out.String(), err
}

// yamlNode converts a parsed JSON node to block-style YAML, with quotes only where they are needed.
func yamlNode(n *Node) *yaml.Node {
	y := &yaml.Node{Kind: yaml.ScalarNode, Value: n.Text}
	switch {
	case n.Kind == Map:
		y.Kind = yaml.MappingNode
		for _, f := range n.Fields {
			y.Content = append(y.Content, yamlText(f.Name), yamlNode(f.Value))
		}
	case n.Kind == List:
		y.Kind = yaml.SequenceNode
		for _, item := range n.Items {
			y.Content = append(y.Content, yamlNode(item))
		}
	case n.Quoted:
		return yamlText(n.Text)
	}
	return y
}

// nonString matches the texts that some readers take for a boolean or a number unless they are quoted.
var nonString = regexp.MustCompile(`(?i)^(true|false|yes|no|on|off|[-+]?(\.?nan|\.inf|infinity|\.?\d[\d_]*\.?[\d_]*(e[-+]?\d+)?|0[xob][\da-f_]+))$`)

// yamlText returns a string node in a style that preserves text exactly.
func yamlText(text string) *yaml.Node {
	y := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}
	isInvisible := func(r rune) bool { return r != '\n' && r != '\t' && !unicode.IsPrint(r) }
	switch {
	case text == "<<" || nonString.MatchString(text) || strings.TrimLeft(text, " \t\n") != text || strings.ContainsFunc(text, isInvisible):
		y.Style = yaml.DoubleQuotedStyle
	case strings.Contains(text, "\n"):
		y.Style = yaml.LiteralStyle
	}
	return y
}
