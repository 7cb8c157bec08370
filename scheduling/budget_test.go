package scheduling

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func renderWithParams(source string) (string, error) {
	compiled, err := compile("body", source)
	if err != nil {
		return "", err
	}
	run := assignment{known: known{Job: "j", Shard: 7, Due: time.Date(2027, 11, 22, 0, 0, 0, 0, time.UTC), Params: map[string]string{"x": "1", "y": "a b"}}}
	return run.render(compiled)
}

// None of them prints anything, and none shows when it is tried without parameters.
func TestTemplatesHaveABudget(t *testing.T) {
	for name, source := range map[string]string{
		"doubling":      `{{$a := "x"}}` + strings.Repeat(`{{$a = print $a $a}}`, 24),
		"by a method":   `{{$a := "2"}}` + strings.Repeat(`{{$a = .Due.Format $a}}`, 24),
		"by the dot":    `{{with "x"}}` + strings.Repeat(`{{with (print . .)}}`, 24) + strings.Repeat(`{{end}}`, 25),
		"nested loops":  strings.Repeat(`{{range .Params}}{{with $}}`, 18) + strings.Repeat(`{{end}}`, 36),
		"a wide verb":   `{{$a := printf "%999999d" 1}}`,
		"many operands": `{{$a := print` + strings.Repeat(` .Job`, 17) + `}}`,
	} {
		_, err := renderWithParams(`{{if .Params.x}}` + source + `{{end}}`)
		require.Regexp(t, "works out more|widths go|the limit is", err, name)
	}

	text, err := renderWithParams(`{{printf "%03d" .Shard}} {{(.Due.AddDate 0 0 -1).Format "01-02"}} {{range $k, $v := .Params}}{{$k}}={{$v | urlquery}};{{end}}{{or .Params.z "none"}} {{json .Params}}`)
	require.NoError(t, err)
	require.Equal(t, `007 11-21 x=1;y=a+b;none {"x":"1","y":"a b"}`, text)
}
