package jobfile

import (
	"encoding/json"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v4"

	"nekoq/scheduling/api"
	confapi "nekoq/warehouse/config/api"
	"nekoq/warehouse/config/format"
)

// YAML encodes jobs as a file that Parse can read back.
func YAML(jobs []api.NamedSpec) (string, error) { return encode(map[string]any{"jobs": jobs}) }

// Definition encodes the fields of one job as YAML.
func Definition(spec *api.JobSpec) (string, error) { return encode(spec) }

// encode returns v as YAML, with the field names and order of its JSON encoding.
func encode(v any) (string, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return "", err
	}
	docs, err := format.Documents(confapi.JSON, text)
	if err != nil {
		return "", err
	}

	jobs := docs
	if list := docs[0].Get("jobs"); list != nil {
		jobs = list.Items
	}
	for _, job := range jobs {
		if timeout := job.Get("timeout"); timeout != nil && timeout.Text == api.NoTimeout.String() {
			timeout.Text = noTimeout
		}
	}

	var out strings.Builder
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	if err := encoder.Encode(yamlNode(docs[0])); err != nil {
		return "", err
	}
	err = encoder.Close()
	return out.String(), err
}

// yamlNode converts a parsed JSON node to block-style YAML, with quotes only where they are needed.
func yamlNode(n *format.Node) *yaml.Node {
	y := &yaml.Node{Kind: yaml.ScalarNode, Value: n.Text}
	switch {
	case n.Kind == format.Map:
		y.Kind = yaml.MappingNode
		for _, f := range n.Fields {
			y.Content = append(y.Content, yamlText(f.Name), yamlNode(f.Value))
		}
	case n.Kind == format.List:
		y.Kind = yaml.SequenceNode
		for _, item := range n.Items {
			y.Content = append(y.Content, yamlNode(item))
		}
	case n.Quoted:
		return yamlText(n.Text)
	}
	return y
}

// yamlText returns a string node in a style that preserves text exactly.
func yamlText(text string) *yaml.Node {
	y := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}
	isInvisible := func(r rune) bool { return r != '\n' && r != '\t' && !unicode.IsPrint(r) }
	switch {
	case text == "<<" || strings.TrimLeft(text, " \t\n") != text || strings.ContainsFunc(text, isInvisible):
		y.Style = yaml.DoubleQuotedStyle
	case strings.Contains(text, "\n"):
		y.Style = yaml.LiteralStyle
	}
	return y
}
