package scheduling

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"nekoq/internal/lazyregexp"
	"nekoq/scheduling/api"
	"nekoq/services/outgoing"
)

// The destination of a job is the set of fields that determine where its secrets are sent. A caller who
// does not know the secrets must not be able to change it.

// destinationField is one part of a destination.
type destinationField struct {
	name  string
	value any
}

var (
	// urlOrigin matches a URL template up to its path.
	urlOrigin = lazyregexp.New(`(?s)^[^/]*//(?:\{\{.*?\}\}|[^/?#])*`)

	templateAction = lazyregexp.New(`(?s)\{\{(?:"(?:\\.|[^"\\])*"|` + "`[^`]*`" + `|.)*?\}\}`)
	namedInput     = lazyregexp.New(`\.(?:Params|Labels)\.([\pL\d_]+)`)
	wholeInput     = lazyregexp.New(`Params|Labels|[.$](?:[^\pL\d_.]|$)`) // a whole map, or the whole run
)

// changedDestination names the first field in which the destinations of two definitions differ, "" if
// there is none.
func changedDestination(before, after *api.JobSpec) string {
	a, b := destinationOf(before), destinationOf(after)
	if len(a) == 0 || len(b) == 0 || a[0].name != b[0].name {
		return "target"
	}

	for i := range a {
		if !reflect.DeepEqual(a[i].value, b[i].value) {
			return a[i].name
		}
	}
	return ""
}

// destinationOf lists the destination of a definition, with the parameters and labels that it uses.
func destinationOf(spec *api.JobSpec) (fields []destinationField) {
	switch t := &spec.Target; {
	case t.HTTP != nil:
		fields = []destinationField{
			{"target.http.url", t.HTTP.URL},
			{"target.http.service", t.HTTP.Service},
			{"target.http.addresses", append([]string{}, t.HTTP.Addresses...)},
			{"target.http.method", t.HTTP.Method},
			{"target.http.redirects", t.HTTP.Redirects},
			{"target.http.headers", selectNames(t.HTTP.Headers, outgoing.IsRoutingHeader)},
		}
	case t.Command != nil:
		fields = []destinationField{
			{"target.command.program", t.Command.Program},
			{"target.command.args", append([]string{}, t.Command.Args...)},
			{"target.command.dir", t.Command.Dir},
			{"target.command.stdin", t.Command.Stdin},
			{"target.command.env", selectNames(t.Command.Env, func(string) bool { return true })},
		}
	case t.Message != nil:
		fields = []destinationField{{"target.message.topic", t.Message.Topic}, {"target.message.key", t.Message.Key}}
	default:
		return nil
	}

	affectsDestination := destinationInputs(spec)
	return append(fields, destinationField{"params", selectNames(spec.Params, affectsDestination)},
		destinationField{"labels", selectNames(spec.Labels, affectsDestination)})
}

func selectNames(all map[string]string, wanted func(name string) bool) map[string]string {
	selected := map[string]string{}
	for name, value := range all {
		if wanted(name) {
			selected[name] = value
		}
	}
	return selected
}

// destinationActions returns the template actions that can change a destination. Actions in the path or
// query of a URL cannot, because the request still goes to the same server.
func destinationActions(spec *api.JobSpec) (actions []string) {
	var texts []string
	switch t := &spec.Target; {
	case t.HTTP != nil:
		texts = append(slices.Collect(maps.Values(selectNames(t.HTTP.Headers, outgoing.IsRoutingHeader))), urlOrigin().FindString(t.HTTP.URL))
	case t.Command != nil:
		texts = slices.Concat(t.Command.Args, slices.Collect(maps.Values(t.Command.Env)), []string{t.Command.Stdin})
	case t.Message != nil:
		texts = []string{t.Message.Key}
	}

	for _, text := range texts {
		actions = append(actions, templateAction().FindAllString(text, -1)...)
	}
	return actions
}

// destinationInputs returns a predicate that reports whether the named parameter or label can change the
// destination. If a template uses a whole map or the whole run, every name can.
func destinationInputs(spec *api.JobSpec) func(name string) bool {
	actions := strings.Join(destinationActions(spec), "")
	if wholeInput().MatchString(namedInput().ReplaceAllString(actions, "x")) {
		return func(string) bool { return true }
	}

	named := map[string]bool{}
	for _, match := range namedInput().FindAllStringSubmatch(actions, -1) {
		named[match[1]] = true
	}
	return func(name string) bool { return named[name] }
}

// paramChangingDestination returns the name of a run parameter that would change the job's destination, or "".
func paramChangingDestination(spec *api.JobSpec, params map[string]string) string {
	affectsDestination := destinationInputs(spec)
	for _, name := range slices.Sorted(maps.Keys(params)) {
		if affectsDestination(name) && params[name] != spec.Params[name] {
			return name
		}
	}
	return ""
}
