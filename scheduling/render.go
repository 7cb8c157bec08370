package scheduling

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"
	"text/template"
	"text/template/parse"
	"time"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// known is what templates know of a run.
type known struct {
	Job, Area, Run string
	Attempt        uint64
	Due            time.Time
	Shard, Shards  int
	Params, Labels map[string]string
}

// text is a text of a definition. Most are no templates, and then cost nothing to read and render.
type text struct {
	plain    string
	template *template.Template // nil for a plain text
}

// texts are those of a definition; nil for one that is not set.
type texts struct {
	key, url, body, messageKey, input, stdin *text
	headers, env                             map[string]*text
	args                                     []*text
}

// templateParts are what stands in for a value in a text.
var templateParts = regexp.MustCompile(`\{\{.*?\}\}`)

const mostRendered = 1 << 20 // bytes of one text

var templateFunctions = template.FuncMap{
	"printf": boundedPrintf,
	"json": func(v any) (string, error) {
		b, err := json.Marshal(v)
		return string(b), err
	},
}

// compile checks a text: whether its template can be read, knows its fields, and ends.
func compile(field, source string) (*text, error) {
	if source == "" {
		return nil, nil
	}
	if !strings.Contains(source, "{{") {
		return &text{plain: source}, nil
	}
	bad := func(err error) error {
		return errs.New(errs.InvalidArgument, "%s: %s", field, strings.TrimPrefix(err.Error(), "template: ")).With(errs.Detail{Field: field, Value: source[:min(len(source), 200)]})
	}
	t, err := template.New(field).Funcs(templateFunctions).Option("missingkey=zero").Parse(source)
	if err != nil {
		return nil, bad(err)
	}
	if len(t.Templates()) > 1 {
		return nil, bad(errors.New("it defines other templates, which is not possible here"))
	}
	if err := checkNodes(t.Root); err != nil {
		return nil, bad(err)
	}
	if err := meterCommands(t.Root); err != nil {
		return nil, bad(err)
	}

	sample := known{Job: "job", Area: "area", Run: "1-1", Attempt: 1, Due: time.Unix(0, 0).UTC(), Shards: 1, Params: map[string]string{}, Labels: map[string]string{}}
	if err := t.Execute(new(shortText), &rendering{known: sample}); err != nil {
		return nil, bad(err)
	}
	return &text{template: t}, nil
}

// checkNodes refuses what could go on for long: other templates, and loops over anything but
// parameters and labels.
func checkNodes(n parse.Node) error {
	switch n := n.(type) {
	case *parse.ListNode:
		if n == nil {
			return nil
		}
		for _, part := range n.Nodes {
			if err := checkNodes(part); err != nil {
				return err
			}
		}
	case *parse.TemplateNode:
		return errors.New("it calls another template, which is not possible here")
	case *parse.IfNode:
		return errors.Join(checkNodes(n.List), checkNodes(n.ElseList))
	case *parse.WithNode:
		return errors.Join(checkNodes(n.List), checkNodes(n.ElseList))
	case *parse.RangeNode:
		over := strings.TrimSpace(n.Pipe.String())
		if _, value, assigned := strings.Cut(over, ":="); assigned {
			over = strings.TrimSpace(value)
		}
		if over != ".Params" && over != ".Labels" {
			return errors.New("range " + over + ": it can go over .Params and .Labels")
		}
		return errors.Join(checkNodes(n.List), checkNodes(n.ElseList))
	}
	return nil
}

// shortText is a text that does not grow without end.
type shortText struct{ strings.Builder }

var errLong = errors.New("the text grows beyond 1 MiB")

func (s *shortText) Write(b []byte) (int, error) {
	if s.Len()+len(b) > mostRendered {
		return 0, errLong
	}
	return s.Builder.Write(b)
}

// compileTexts compiles the templates of a definition.
func compileTexts(spec *api.JobSpec) (t *texts, err error) {
	t = &texts{}
	one := func(to **text, field, source string) {
		if err == nil {
			*to, err = compile(field, source)
		}
	}
	many := func(field string, from map[string]string) map[string]*text {
		all := map[string]*text{}
		for _, name := range slices.Sorted(maps.Keys(from)) {
			var made *text
			one(&made, field+"."+name, from[name])
			all[name] = made
		}
		return all
	}

	one(&t.key, "routing.key", spec.Routing.Key)
	switch {
	case spec.Target.HTTP != nil:
		one(&t.url, "target.http.url", spec.Target.HTTP.URL)
		one(&t.body, "target.http.body", spec.Target.HTTP.Body)
		t.headers = many("target.http.headers", spec.Target.HTTP.Headers)
	case spec.Target.Message != nil:
		one(&t.messageKey, "target.message.key", spec.Target.Message.Key)
		one(&t.body, "target.message.content", spec.Target.Message.Content)
		t.headers = many("target.message.headers", spec.Target.Message.Headers)
	case spec.Target.Worker != nil:
		one(&t.input, "target.worker.input", spec.Target.Worker.Input)
	case spec.Target.Command != nil:
		one(&t.stdin, "target.command.stdin", spec.Target.Command.Stdin)
		t.env = many("target.command.env", spec.Target.Command.Env)
		for _, arg := range spec.Target.Command.Args {
			var made *text
			one(&made, "target.command.args", arg)
			t.args = append(t.args, made)
		}
	}
	return t, err
}

// definition is a version of a job, ready to be done.
type definition struct {
	spec  *api.JobSpec
	texts *texts
	bytes int // of memory, about
}

// loadDefinition parses a version of a job, or finds it parsed.
func (s *Service) loadDefinition(v *state.View, job uint32, head *table.Head, version uint64) (*definition, error) {
	return s.definitions.get(scheduleKey{job, version}, func() (*definition, error) {
		stored, _, err := table.ReadVersion(v, job, version)
		if err != nil {
			return nil, err
		}
		spec, err := s.openSpec(head.Area, head.Name, stored.Definition)
		if err != nil {
			return nil, err
		}

		t, err := compileTexts(spec)
		return &definition{spec, t, 1<<10 + 2*len(stored.Definition)}, err
	})
}

// assignment is a run with all that it takes to do it.
type assignment struct {
	*definition
	key   table.RunKey
	run   *table.Run
	known known
}

// prepare reads what a run is to do.
func (s *Service) prepare(v *state.View, k table.RunKey, run *table.Run) (*assignment, error) {
	head, ok, err := table.ReadHead(v, k.Job)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, errs.New(errs.NotFound, "the job of run %s is deleted", formatRun(k, false))
	}
	made, err := s.loadDefinition(v, k.Job, head, run.Version)
	if err != nil {
		return nil, err
	}

	params := made.spec.Params
	if own := readParams(run.Params); len(own) > 0 {
		params = maps.Clone(params)
		if params == nil {
			params = map[string]string{}
		}
		maps.Copy(params, own)
	}
	copied := *run
	copied.Params = nil // it belongs to the view
	return &assignment{definition: made, key: k, run: &copied, known: known{
		Job: head.Name, Area: head.Area, Run: formatRun(k, run.Shards > 0), Attempt: max(run.Attempt, 1), Due: timeOf(run.Due),
		Shard: int(k.Part), Shards: int(cmp.Or(run.Shards, 1)), Params: params, Labels: made.spec.Labels,
	}}, nil
}

func (a *assignment) render(t *text) (string, error) {
	if t == nil {
		return "", nil
	}
	if t.template == nil {
		return t.plain, nil
	}
	var out shortText
	if err := t.template.Execute(&out, &rendering{known: a.known}); err != nil {
		return "", errs.New(errs.InvalidArgument, "%s", strings.TrimPrefix(err.Error(), "template: "))
	}
	return out.String(), nil
}

// renderBody is render of a text that stands for the parameters when there is none.
func (a *assignment) renderBody(t *text) (string, error) {
	if t != nil {
		return a.render(t)
	}
	params := a.known.Params
	if params == nil {
		params = map[string]string{}
	}
	b, err := json.Marshal(params)
	return string(b), err
}

func readParams(stored []byte) (params map[string]string) {
	if len(stored) > 0 {
		_ = json.Unmarshal(stored, &params) // written by this package
	}
	return params
}

func writeParams(params map[string]string) []byte {
	if len(params) == 0 {
		return nil
	}
	b, _ := json.Marshal(params)
	return b
}
