package scheduling

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/template"
	"text/template/parse"
	"time"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/escape"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/outgoing"
	"nekoq/services/owner"
	"nekoq/services/state"
)

// known is what templates know of a run.
type known struct {
	Job, Area, Run string
	Attempt        uint64
	Due            time.Time
	Shard, Shards  int
	Params         map[string]string
	Labels         labels
}

// text is a text of a definition. Most are no templates, and then cost nothing to read and render.
type text struct {
	field, source string
	template      *template.Template // nil for a plain text
}

// texts are those of a definition; nil for one that is not set.
type texts struct {
	key, url, body, messageKey, input, stdin *text
	headers, env                             map[string]*text
	args                                     []*text
	bytes                                    int // of memory that the templates take, about
	params                                   paramUse
	hasLookups, usesRaw                      bool
}

// templateParts are what stands in for a value in a text.
var templateParts = regexp.MustCompile(`\{\{.*?\}\}`)

// compile parses a text, and checks that its template ends.
func (c *compiler) compile(field, source string) (*text, error) {
	if source == "" {
		return nil, nil
	}
	if !strings.Contains(source, "{{") {
		return &text{field: field, source: source}, nil
	}

	made := &text{field: field, source: source}
	c.templates++
	if c.source += len(source); c.source > api.MaxSpec {
		return nil, errs.New(errs.TooLarge, "%s: the templates of the job have %d bytes or more, over the limit of %d for its definition", field, c.source, api.MaxSpec).
			With(errs.Detail{Field: field, Limit: strconv.Itoa(api.MaxSpec)})
	}

	size, err := measureTemplate(source)
	if err != nil {
		return nil, made.invalid(err)
	}
	if err := c.scratch.Grow(templateBytes + size); err != nil {
		return nil, err
	}

	t, err := template.New(field).Funcs(templateFunctions).Option("missingkey=error").Parse(source)
	if err != nil {
		return nil, made.invalid(err)
	}
	if len(t.Templates()) > 1 {
		return nil, made.invalid(errors.New("defining other templates is not supported"))
	}
	if err := checkNodes(t.Root); err != nil {
		return nil, made.invalid(err)
	}
	if err := c.meter(t.Root); err != nil {
		return nil, made.invalid(err)
	}
	c.guardLookups(t.Root)

	made.template = t
	return made, nil
}

// invalid names the field of a text in an error.
// invalid returns the error of a template. It quotes no secret.
func (t *text) invalid(err error) error {
	message, source := strings.TrimPrefix(err.Error(), "template: "), t.source
	switch {
	case outgoing.IsSecretName(t.field):
		message, source, err = "the template is invalid or cannot be rendered; details are withheld because the value is secret", hidden, nil
	case t.field == "target.http.url":
		source = outgoing.RedactURL(source)
	}
	return errs.New(errs.InvalidArgument, "%s: %s", t.field, message).With(errs.Detail{Field: t.field, Value: source[:min(len(source), 200)]}).Wrap(err)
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
		return errors.New("calling another template is not supported")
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
			return errors.New("range " + over + ": only .Params and .Labels can be ranged over")
		}
		return errors.Join(checkNodes(n.List), checkNodes(n.ElseList))
	}
	return nil
}

// compileTexts compiles the templates of a stored definition. The cache of definitions bounds its memory.
func compileTexts(spec *api.JobSpec) (*texts, error) {
	return compileWithin(memory.NewScratch(context.Background()), spec)
}

// compileWithin compiles the templates of a definition, and reserves their memory in scratch.
func compileWithin(scratch *memory.Scratch, spec *api.JobSpec) (t *texts, err error) {
	t = &texts{}
	c := compiler{scratch: scratch, params: paramUse{names: map[string]bool{}}}
	one := func(to **text, field, source string) {
		if err == nil {
			*to, err = c.compile(field, source)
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
	list := func(field string, from []string) []*text {
		all := make([]*text, len(from))
		for i, source := range from {
			one(&all[i], field, source)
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
		t.args = list("target.command.args", spec.Target.Command.Args)
	case spec.Target.Hosts != nil:
		one(&t.body, "target.hosts.input", spec.Target.Hosts.Input)
		t.args = list("target.hosts.args", spec.Target.Hosts.Args)
	}
	t.bytes, t.params, t.hasLookups, t.usesRaw = c.memory(), c.params, c.lookups > 0, c.usesRaw
	return t, err
}

// checkTemplates compiles the texts of a definition and renders them for sample runs. It returns the
// work that this took, as a budget counts it.
func checkTemplates(ctx context.Context, spec *api.JobSpec, clusterVersion uint32) (work int, err error) {
	scratch := memory.NewScratch(ctx)
	defer scratch.Release()

	t, err := compileWithin(scratch, spec)
	if err != nil {
		return 0, err
	}
	if t.usesRaw && clusterVersion < 2 {
		return 0, state.ErrVersionTooOld("the template function raw", 2, clusterVersion)
	}
	sample := assignment{definition: &definition{spec: spec, texts: t}, lenient: mayLackParams | mayLackLabels, known: known{
		Job: "job", Area: "area", Run: "1-1", Attempt: 1, Due: time.Unix(0, 0).UTC(), Shards: 1, Params: map[string]string{}, Labels: labels{},
	}}

	key := smallBudget()
	if _, err := sample.render(t.key, noEscape, key); err != nil {
		return 0, err
	}
	spent, err := sample.renderSample(ctx)
	work = t.bytes/4 + key.work + spent
	if err != nil || !t.hasLookups {
		return work, err
	}

	// No run has other labels, and one that starts automatically has no other parameters.
	sample.known.Params, sample.known.Labels, sample.lenient = spec.Params, spec.Labels, sampleOnly
	if spec.Schedule == nil && len(spec.After) == 0 {
		sample.lenient |= mayLackParams
	}
	spent, err = sample.renderSample(ctx)
	if _, missing := errors.AsType[*missingError](err); !missing && errs.Has(err, errs.InvalidArgument) {
		err = nil
	}
	return work + spent, err
}

// definition is a version of a job, ready to be done.
type definition struct {
	spec   *api.JobSpec
	texts  *texts
	bytes  int // of memory, about
	zone   *time.Location
	legacy bool // see isLegacy
	// invalid is why the texts of a job that was stored under other limits cannot be compiled. Its runs
	// fail with it.
	invalid error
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
		return &definition{
			spec: spec, texts: t, bytes: 1<<10 + 2*len(stored.Definition) + t.bytes, zone: zoneOf(spec.Schedule), legacy: isLegacy(stored.Definition), invalid: err,
		}, nil
	})
}

// assignment is a run with all that it takes to do it.
type assignment struct {
	*definition
	key   table.RunKey
	run   *table.Run
	known known
	owner owner.Owner // set by checkRunOwner

	overridden bool     // the run has parameters that differ from the job's
	lenient    leniency // of a sample run
}

// prepare reads what a run is to do.
func (s *Service) prepare(v *state.View, k table.RunKey, run *table.Run) (*assignment, error) {
	head, ok, err := table.ReadHead(v, k.Job)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, errs.New(errs.NotFound, "the job of run %s was deleted", formatRun(k, false))
	}

	// A version that is no longer stored has no owner, so it must not run from the cache.
	version := run.Version
	if version+table.MaxVersions <= head.Version {
		version = head.Version
	}
	made, err := s.loadDefinition(v, k.Job, head, version)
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
	copied.Version = version
	copied.Params = nil // it belongs to the view
	return &assignment{definition: made, key: k, run: &copied, overridden: len(run.Params) > 0 && !maps.Equal(params, made.spec.Params), known: known{
		Job: head.Name, Area: head.Area, Run: formatRun(k, run.Shards > 0), Attempt: max(run.Attempt, 1), Due: timeOf(run.Due).In(made.zone),
		Shard: int(k.Part), Shards: int(cmp.Or(run.Shards, 1)), Params: params, Labels: made.spec.Labels,
	}}, nil
}

// rendered is the texts of a run.
type rendered struct {
	key, url, body, messageKey, input, stdin string
	headers, env                             map[string]string
	args                                     []string
}

// renderAll renders all texts that a run needs, within one budget.
func (a *assignment) renderAll(b *budget) (r *rendered, err error) {
	r, t, target := &rendered{}, a.texts, &a.spec.Target
	as := func(s escaper, from *text) (to string) {
		if err == nil {
			to, err = a.render(from, s, b)
		}
		return to
	}
	one := func(from *text) string { return as(escaperFor(""), from) }
	many := func(from map[string]*text) map[string]string {
		to := make(map[string]string, len(from))
		for name, t := range from {
			to[name] = one(t)
		}
		return to
	}

	switch {
	case target.HTTP != nil:
		r.url, r.headers = as((*escape.Text).URL, t.url), many(t.headers)
		r.body = as(escaperFor(contentTypeOf(r.headers)), a.orParams(t.body))
	case target.Message != nil:
		r.messageKey, r.headers = as(noEscape, t.messageKey), many(t.headers)
		r.body = as(escaperFor(contentTypeOf(r.headers)), a.orParams(t.body))
	case target.Worker != nil:
		r.input = one(a.orParams(t.input))
	case target.Command != nil:
		r.stdin, r.env = one(t.stdin), many(t.env)
	case target.Hosts != nil && target.Hosts.Type != "":
		r.body = one(a.orParams(t.body))
	}
	for _, arg := range t.args {
		r.args = append(r.args, one(arg))
	}
	if a.spec.Routing.Mode == "hash" {
		r.key = as(noEscape, t.key)
	}
	return r, err
}

func (a *assignment) render(t *text, escaped escaper, b *budget) (string, error) {
	if a.invalid != nil {
		return "", a.invalid
	}
	if t == nil {
		return "", nil
	}

	if err := b.addOutput(itemCost); err != nil {
		return "", t.invalid(err)
	}
	if t.template == nil {
		if err := b.addOutput(len(t.source)); err != nil {
			return "", t.invalid(err)
		}
		return t.source, nil
	}

	out := output{budget: b}
	if err := t.template.Execute(&out, &rendering{known: a.known, run: a, out: &out}); err != nil {
		if missing, ok := errors.AsType[*missingError](err); ok {
			err = missing
		}
		if errors.Is(err, errArguments) {
			b.exceeded = err
		}
		return "", t.invalid(cmp.Or(b.exceeded, err))
	}
	if a.lenient != 0 { // the values of a sample run are not real
		return out.text.String(), nil
	}

	result, err := escaped(&escape.Text{Rendered: out.text.String(), Values: out.values, Legacy: a.legacy})
	if err == nil {
		err = out.grow(len(result) - out.text.Len())
	}
	if err != nil {
		return "", t.invalid(err)
	}
	return result, nil
}

// orParams returns t, or the parameters as JSON if there is no such text.
func (a *assignment) orParams(t *text) *text {
	if t != nil {
		return t
	}
	return &text{field: "params", source: cmp.Or(string(writeParams(a.known.Params)), "{}")}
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
