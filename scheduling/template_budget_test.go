package scheduling

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/memory"
)

func renderWithParams(source string) (string, error) {
	compiled, err := compileTexts(memory.NewScratch(context.Background()), &api.JobSpec{Routing: api.Routing{Key: source}})
	if err != nil {
		return "", err
	}
	run := assignment{definition: &definition{}, vars: templateVars{Job: "j", Shard: 7, Due: time.Date(2027, 11, 22, 0, 0, 0, 0, time.UTC), Params: map[string]string{"x": "1", "y": "a b"}}}
	return run.render(compiled.key, noEscape, runBudget())
}

// These templates print nothing, and validating them without parameters does not reveal their cost.
func TestTemplatesHaveABudget(t *testing.T) {
	for name, source := range map[string]string{
		"doubling":       `{{$a := "x"}}` + strings.Repeat(`{{$a = print $a $a}}`, 24),
		"by a method":    `{{$a := "2"}}` + strings.Repeat(`{{$a = .Due.Format $a}}`, 24),
		"by the dot":     `{{with "x"}}` + strings.Repeat(`{{with (print . .)}}`, 24) + strings.Repeat(`{{end}}`, 25),
		"nested loops":   strings.Repeat(`{{range .Params}}{{with $}}`, 18) + strings.Repeat(`{{end}}`, 36),
		"a wide verb":    `{{$a := printf "%999999d" 1}}`,
		"large operands": `{{$a := "<"}}` + strings.Repeat(`{{$a = print $a $a}}`, 18) + `{{$a = js $a $a $a $a $a}}`,
		"many commands":  strings.Repeat(`{{$}}`, maxCommands),
		"parentheses":    `{{print '"' ")" ` + strings.Repeat("(", 5000) + "1" + strings.Repeat(")", 5000) + `}}`,
		"nested blocks":  strings.Repeat(`{{- if "}}{{end}}"}}{{/* }}{{end}} */}}`, 5000),
		"else if":        `{{if 0}}` + strings.Repeat(`{{else if 0}}`, 5000) + `{{end}}`,
		"many operands":  `{{$a := print` + strings.Repeat(` .Job`, 17) + `}}`,
	} {
		_, err := renderWithParams(`{{if .Params.x}}` + source + `{{end}}`)
		require.Regexp(t, "exceeds? the limit|maximum width|the limit is", err, name)
	}

	text, err := renderWithParams(`{{printf "%03d" .Shard}} {{(.Due.AddDate 0 0 -1).Format "01-02"}} {{range $k, $v := .Params}}{{$k}}={{$v | urlquery}};{{end}}{{or .Params.z "none"}} {{json .Params}}`)
	require.NoError(t, err)
	require.Equal(t, `007 11-21 x=1;y=a+b;none {"x":"1","y":"a b"}`, text)
}

func TestCheckingTemplatesReservesMemory(t *testing.T) {
	check := func(input string) error {
		budget := memory.NewBudget(4 << 20)
		ctx := memory.NewContext(t.Context(), &memory.Account{Budget: budget})
		_, err := checkTemplates(ctx, &api.JobSpec{Target: api.Target{Worker: &api.WorkerTarget{Input: input}}})
		used, _ := budget.Usage()
		require.Zero(t, used)
		return err
	}

	require.NoError(t, check(strings.Repeat(`{{if .Job}}({{else}}){{end}}`, 200)))
	require.ErrorContains(t, check(`{{print`+strings.Repeat(" 1", 100_000)+`}}`), "bytes of memory")
	require.ErrorContains(t, check(`{{$a := "x"}}`+strings.Repeat(`{{$a = print $a $a}}`, 19)), "bytes of memory")
}

// A job that was stored under other limits can be loaded and does not stop the leader, but its runs fail.
func TestStoredJobOverTheLimits(t *testing.T) {
	b := newBench(t, t.TempDir()+"/state", time.Unix(1_800_000_000, 0))
	defer func() { require.NoError(t, b.m.Close()) }()
	spec := api.JobSpec{Routing: api.Routing{Mode: "hash", Key: "{{.Run}}"}}
	spec.Target.Message = &api.MessageTarget{Topic: "t", Content: strings.Repeat("{{1}}", maxCommands)}
	stored, err := json.Marshal(spec)
	require.NoError(t, err)
	rules := table.Rules{Lane: laneNode, Mode: routeHash, HashKey: spec.Routing.Key}
	b.apply(t, table.KindSet, &table.Set{Jobs: []table.Definition{{Area: "default", Name: "old", Definition: stored, Rules: rules}}})

	view := b.m.View()
	defer view.Release()
	run := &table.Run{Version: 1}
	_, err = (&scheduler{Service: b.s}).hashKey(view, 1, &table.Head{Rules: rules}, 1, run)
	require.NoError(t, err)

	a, err := b.s.renderer.loadAssignment(view, table.RunKey{Job: 1, Run: 1}, run)
	require.NoError(t, err)
	_, err = a.renderAll(runBudget())
	require.ErrorContains(t, err, "10000 commands in total")
}
