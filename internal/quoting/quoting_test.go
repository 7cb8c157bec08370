package quoting

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var reference = regexp.MustCompile(`\$\{x/(\w+)\}`)

// Each reference is named after the style that it must be found in.
func TestStyles(t *testing.T) {
	styles := map[string]Style{"other": Other, "quoted": DoubleQuoted, "plain": PlainYAML}
	for contentType, contents := range map[string][]string{
		"text":       {`a="${x/other}"`},
		"properties": {`a="${x/other}"`},
		JSON: {
			`{"a": "${x/quoted}", "b": ${x/other}, "${x/quoted}": 1}`,
			`["\"${x/quoted}", "\\", ${x/other}]`,
		},
		TOML: {
			"a = \"${x/quoted}\" # \"${x/other}\nb = ${x/other}",
			`a = ['"${x/other}', "'${x/quoted}", '\', "${x/quoted}"]`,
			"a = \"\"\"\n\"${x/quoted}\"\"\"\"\nb = '''\"${x/other}''''\nc = \"${x/quoted}\"",
		},
		YAML: {
			"a: \"${x/quoted}\"\nb: ${x/plain}\nc: '\"${x/other}''s'\n# \"${x/other}\nd: \"\n  ${x/quoted}\"",
			"run: echo \"${x/plain}\"\nsize: 5\" # ${x/other}\nname: it's\nb: \"${x/quoted}\"",
			"a: |\n  \"${x/other}\n\n  b: \"${x/other}\"\nc: \"${x/quoted}\"",
			"- a: >-\n    \"${x/other}\"\n  b: \"${x/quoted}\"\n- |\n \"${x/other}\n- \"${x/quoted}\"",
			"a: one\n  \"${x/plain}\nb:\n  \"${x/quoted}\"",
			"a: [${x/plain}, \"${x/quoted}\", {\"b\":\"${x/quoted}\", c: ${x/plain}}]\nd: x, \"${x/plain}",
			"a: &name !!str \"${x/quoted}\"\r\nb: |\r\n  \"${x/other}\r\n\"${x/quoted}\": 1",
			"${x/plain}\n\"a\": \"${x/quoted}\"",
			"--- |\n\"${x/other}\n---\n- \"${x/quoted}\"",
			"url: http://${x/plain}#\"${x/plain}",
		},
	} {
		for _, content := range contents {
			b := []byte(content)
			scanner := NewScanner(contentType, b)
			for _, match := range reference.FindAllStringSubmatchIndex(content, -1) {
				start, key := match[0], content[match[2]:match[3]]
				require.Equal(t, styles[key], scanner.At(start).Style, "%s at %d of the %s\n%s", key, start, contentType, content)
			}
		}
	}
}

func TestCuts(t *testing.T) {
	for _, c := range []struct {
		content, value string
		want           bool
	}{
		{"a: ${x/y}", "pass #word", true},
		{"a: ${x/y}", "#word", true},
		{"a: ${x/y}", "&word", true},
		{"a: ${x/y}", "!word", true},
		{"a: ${x/y} # note", "word ", true},
		{"a:\n  ${x/y}", "pass #word", true},
		{"{a: ${x/y}}", "pass,word", true},

		{"a: ${x/y}", "pass#word\n", false},
		{"a: x${x/y}", "#word", false},
		{"a: ${x/y}", `"pass #word"`, false},
		{"a: [${x/y}]", "1, 2", false},
		{"a: '${x/y}'", "pass #word", false},
		{"a: |\n  ${x/y}", "pass #word", false},
		{"${x/y}", "a: 1 # note", false},
		{"a:\n  ${x/y}", "- 1 # note\n  - 2", false},
	} {
		b := []byte(c.content)
		match := reference.FindIndex(b)
		got := NewScanner(YAML, b).At(match[0]).Cuts(b, match[0], match[1], []byte(c.value))
		require.Equal(t, c.want, got, "whether %q is cut in %q", c.value, c.content)
	}
}

func FuzzScanner(f *testing.F) {
	for _, seed := range []string{"a: [${x/y}, \"\\", "- |\n---", "'''", "{]},:", strings.Repeat("? ", 9), "#"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, contentType := range []string{JSON, TOML, YAML, "text"} {
			scanner := NewScanner(contentType, b)
			for offset := range b {
				scalar := scanner.At(offset)
				require.LessOrEqual(t, scalar.End, len(b))
				scalar.Cuts(b, offset, offset+1, b)
			}
		}
	})
}
