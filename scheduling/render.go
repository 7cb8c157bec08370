package scheduling

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/template"
	"text/template/parse"
	"time"

	"nekoq/internal/lazyregexp"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/escape"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/outgoing"
	"nekoq/services/owner"
)

// templateVars holds the variables of a run that templates can read.
type templateVars struct {
	Job, Area, Run string
	Attempt        uint64
	Due            time.Time
	Shard, Shards  int
	Params         map[string]string
	Labels         labels
}

// text is a string field of a definition that may be a template. Most are plain, and need no parsing or rendering.
type text struct {
	field, source string
	template      *template.Template // nil for a plain text
	isSecret      bool
}

// texts holds the compiled texts of a definition. An unset text is nil.
type texts struct {
	key, url, body, messageKey, input, stdin *text
	headers, env                             map[string]*text
	args                                     []*text
	bytes                                    int // estimated memory of the templates
	params                                   paramUse
	hasLookups                               bool
}

// actionPattern matches the {{…}} actions in a template.
var actionPattern = lazyregexp.New(`\{\{.*?\}\}`)

// compile parses a text. It checks a template against the limits, and instruments it so that rendering is bounded.
func (c *compiler) compile(field, source string, isSecret bool) (*text, error) {
	if source == "" {
		return nil, nil
	}
	compiled := &text{field: field, source: source, isSecret: isSecret}
	if !strings.Contains(source, "{{") {
		return compiled, nil
	}

	c.templates++
	if c.source += len(source); c.source > api.MaxSpec {
		return nil, errs.New(errs.TooLarge, "%s: the templates of the job have %d bytes or more, over the limit of %d for its definition",
			field, c.source, api.MaxSpec).
			With(errs.Detail{Field: field, Limit: strconv.Itoa(api.MaxSpec)})
	}

	size, err := measureTemplate(source)
	if err != nil {
		return nil, compiled.invalid(err)
	}
	if err := c.scratch.Grow(templateBytes + size); err != nil {
		return nil, err
	}

	t, err := template.New(field).Funcs(templateFunctions).Option("missingkey=error").Parse(source)
	if err != nil {
		return nil, compiled.invalid(err)
	}
	if len(t.Templates()) > 1 {
		return nil, compiled.invalid(errors.New("defining other templates is not supported"))
	}
	if err := checkNodes(t.Root); err != nil {
		return nil, compiled.invalid(err)
	}
	if err := c.meter(t.Root); err != nil {
		return nil, compiled.invalid(err)
	}
	c.guardLookups(t.Root)

	compiled.template = t
	return compiled, nil
}

// invalid wraps a template error with the name of the text's field. The result contains no secrets.
func (t *text) invalid(err error) error {
	message, source := strings.TrimPrefix(err.Error(), "template: "), t.source
	switch {
	case t.isSecret:
		message, source, err = "the template is invalid or cannot be rendered; details are withheld because the value is secret", hidden, nil
	case t.field == "target.http.url":
		source = outgoing.RedactURL(source)
	}
	return errs.New(errs.InvalidArgument, "%s: %s", t.field, message).
		With(errs.Detail{Field: t.field, Value: source[:min(len(source), 200)]}).Wrap(err)
}

// checkNodes rejects constructs that could run for long: calls of other templates, and loops over
// anything but parameters and labels.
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

// compileTexts compiles the templates of a definition, and reserves their memory in scratch.
func compileTexts(scratch *memory.Scratch, spec *api.JobSpec) (t *texts, err error) {
	t = &texts{}
	c := compiler{scratch: scratch, params: paramUse{names: map[string]bool{}}}
	compileOne := func(field, source string) (compiled *text) {
		if err == nil {
			compiled, err = c.compile(field, source, false /* isSecret */)
		}
		return compiled
	}
	compileMap := func(field string, from map[string]string) map[string]*text {
		all := map[string]*text{}
		for _, name := range slices.Sorted(maps.Keys(from)) {
			if err == nil {
				all[name], err = c.compile(field+"."+name, from[name], namedValuesOf(spec).secrets().Covers(name))
			}
		}
		return all
	}
	compileList := func(field string, from []string) []*text {
		all := make([]*text, len(from))
		for i, source := range from {
			all[i] = compileOne(field, source)
		}
		return all
	}

	t.key = compileOne("routing.key", spec.Routing.Key)
	switch {
	case spec.Target.HTTP != nil:
		t.url = compileOne("target.http.url", spec.Target.HTTP.URL)
		t.body = compileOne("target.http.body", spec.Target.HTTP.Body)
		t.headers = compileMap("target.http.headers", spec.Target.HTTP.Headers)
	case spec.Target.Message != nil:
		t.messageKey = compileOne("target.message.key", spec.Target.Message.Key)
		t.body = compileOne("target.message.content", spec.Target.Message.Content)
		t.headers = compileMap("target.message.headers", spec.Target.Message.Headers)
	case spec.Target.Worker != nil:
		t.input = compileOne("target.worker.input", spec.Target.Worker.Input)
	case spec.Target.Command != nil:
		t.stdin = compileOne("target.command.stdin", spec.Target.Command.Stdin)
		t.env = compileMap("target.command.env", spec.Target.Command.Env)
		t.args = compileList("target.command.args", spec.Target.Command.Args)
	case spec.Target.Hosts != nil:
		t.body = compileOne("target.hosts.input", spec.Target.Hosts.Input)
		t.args = compileList("target.hosts.args", spec.Target.Hosts.Args)
	}
	t.bytes, t.params, t.hasLookups = c.memory(), c.params, c.lookups > 0
	return t, err
}

// checkTemplates compiles the texts of a definition and renders them for sample runs. It returns the
// cost, in the units of a budget.
func checkTemplates(ctx context.Context, spec *api.JobSpec) (work int, err error) {
	scratch := memory.NewScratch(ctx)
	defer scratch.Release()

	t, err := compileTexts(scratch, spec)
	if err != nil {
		return 0, err
	}

	sampleDue := time.Unix(0, 0).UTC()
	sample := assignment{definition: &definition{spec: spec, texts: t}, lenient: mayLackParams | mayLackLabels, vars: templateVars{
		Job: "job", Area: "area", Run: "1-1", Attempt: 1, Due: sampleDue, Shards: 1, Params: map[string]string{}, Labels: labels{},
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

	// Render again with the job's own labels and parameters, to find missing ones. No run can add labels,
	// and a run that starts automatically cannot add parameters.
	sample.vars.Params, sample.vars.Labels, sample.lenient = spec.Params, spec.Labels, sampleOnly
	if spec.Schedule == nil && len(spec.After) == 0 {
		sample.lenient |= mayLackParams
	}
	spent, err = sample.renderSample(ctx)
	if _, missing := errors.AsType[*missingError](err); !missing && errs.Has(err, errs.InvalidArgument) {
		err = nil
	}
	return work + spent, err
}

// definition is a version of a job with its secrets decrypted and its templates compiled.
type definition struct {
	spec   *api.JobSpec
	texts  *texts
	bytes  int // estimated memory
	zone   *time.Location
	saved  int64 // Unix nanoseconds at which this version was stored
	legacy bool  // saved by a release that did not escape template values; see legacy.go
	// invalid says that a secret has no value, or that the job was stored under other limits. Its runs fail with this error.
	invalid error
}

// assignment is a run with everything that is needed to execute it.
type assignment struct {
	*definition
	key   table.RunKey
	run   *table.Run
	vars  templateVars
	owner owner.Owner // set by checkRunOwner

	startBy   table.Deadline // set only for a run on a node
	hostRules hostRules      // set only for the target hosts

	overridden bool     // the run has parameters that differ from the job's
	lenient    leniency // set only for a sample run
}

// rendered holds the rendered texts of a run.
type rendered struct {
	key, url, body, messageKey, input, stdin string
	headers, env                             map[string]string
	args                                     []string
}

// renderAll renders all texts that a run needs, within one budget.
func (a *assignment) renderAll(b *budget) (r *rendered, err error) {
	r, t, target := &rendered{}, a.texts, &a.spec.Target
	renderWith := func(s escaper, from *text) (to string) {
		if err == nil {
			to, err = a.render(from, s, b)
		}
		return to
	}
	renderOne := func(from *text) string { return renderWith(escaperFor(""), from) }
	renderMap := func(from map[string]*text) map[string]string {
		to := make(map[string]string, len(from))
		for name, t := range from {
			to[name] = renderOne(t)
		}
		return to
	}

	switch {
	case target.HTTP != nil:
		r.url, r.headers = renderWith((*escape.Text).URL, t.url), renderMap(t.headers)
		r.body = renderWith(escaperFor(contentTypeOf(r.headers)), a.orParams(t.body))
	case target.Message != nil:
		r.messageKey, r.headers = renderWith(noEscape, t.messageKey), renderMap(t.headers)
		r.body = renderWith(escaperFor(contentTypeOf(r.headers)), a.orParams(t.body))
	case target.Worker != nil:
		r.input = renderOne(a.orParams(t.input))
	case target.Command != nil:
		r.stdin, r.env = renderOne(t.stdin), renderMap(t.env)
	case target.Hosts != nil && target.Hosts.Type != "":
		r.body = renderOne(a.orParams(t.body))
	}
	for _, arg := range t.args {
		r.args = append(r.args, renderOne(arg))
	}
	if a.spec.Routing.Mode == "hash" {
		r.key = renderWith(noEscape, t.key)
	}
	return r, err
}

// render executes one template within the budget, and escapes the inserted values.
func (a *assignment) render(t *text, escapeValues escaper, b *budget) (string, error) {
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
	if err := t.template.Execute(&out, &rendering{templateVars: a.vars, run: a, out: &out}); err != nil {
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

	result, err := escapeValues(&escape.Text{Rendered: out.text.String(), Values: out.values, Legacy: a.legacy})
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
	return &text{field: "params", source: cmp.Or(string(encodeParams(a.vars.Params)), "{}")}
}

func decodeParams(stored []byte) (params map[string]string) {
	if len(stored) > 0 {
		_ = json.Unmarshal(stored, &params) // written by this package
	}
	return params
}

func encodeParams(params map[string]string) []byte {
	if len(params) == 0 {
		return nil
	}
	b, _ := json.Marshal(params)
	return b
}
