package manifestfile

import (
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"nekoq/hosts/appfile"
	"nekoq/manifest/api"
	pipelines "nekoq/pipelines/api"
	"nekoq/pipelines/pipelinefile"
	"nekoq/scheduling/jobfile"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/operation"
	"nekoq/warehouse/config/bind"
	"nekoq/warehouse/config/format"
)

// addDocument adds the items of a manifest, or of a job, pipeline or app file.
func (f *Files) addDocument(file string, doc *format.Node) error {
	has := func(names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return bind.Lookup(doc, name) != nil })
	}
	switch {
	case doc.Kind == format.Scalar:
		return errs.New(errs.InvalidArgument, "%s: line %d: want lists such as topics or jobs, not %s", file, doc.Line, bind.Describe(doc))
	case doc.Kind == format.List, has("target", "schedule", "apiVersion"), has("jobs") && has("area"):
		return f.addJobs(file, doc)
	case has("source", "sink"):
		return f.addItem(file, "pipelines", doc)
	case has("command", "package", "hosts", "handles"):
		return f.addItem(file, "apps", doc)
	}

	for _, field := range doc.Fields {
		if err := f.addField(file, field); err != nil {
			return err
		}
	}
	return nil
}

func (f *Files) addField(file string, field format.Field) error {
	name := strings.ToLower(field.Name)
	value := field.Value
	fail := func(problem string) error {
		return bind.ErrorAt(file, field.Line, fmt.Sprintf("%.200s", field.Name), problem)
	}
	known := slices.Sorted(maps.Keys(maps.Collect(f.Lists())))

	switch {
	case name == "set" && (value.Kind != format.Scalar || value.Text == ""):
		return fail("want the name of the set")
	case name == "set" && f.Set != "" && f.Set != value.Text:
		return fail(fmt.Sprintf("another document names the set %q; apply one set at a time", f.Set))
	case name == "set":
		f.Set = value.Text
	case !slices.Contains(known, name) && errs.Nearest(name, known) != "" && !strings.HasPrefix(name, "x-"):
		return fail(fmt.Sprintf("unknown list; did you mean %q?", errs.Nearest(name, known)))
	case !slices.Contains(known, name) && jobfile.IsAuxiliary(field):
		return nil
	case !slices.Contains(known, name):
		return fail("unknown field; want set, or one of the lists " + strings.Join(known, ", "))
	case value.Kind != format.List && value.Kind != format.Null:
		return fail("want a list, not " + bind.Describe(value))
	}

	for _, item := range value.Items {
		if item.Kind != format.Map {
			return bind.ErrorAt(file, item.Line, name, "want an item with fields such as name, not "+bind.Describe(item))
		}
		if err := f.addItem(file, name, item); err != nil {
			return err
		}
	}
	return nil
}

func (f *Files) addJobs(file string, doc *format.Node) error {
	jobs, err := jobfile.ParseDocument(file, doc, f.values.Filter)
	for i := 0; i < len(jobs) && err == nil; i++ {
		err = f.add("jobs", &jobs[i].NamedSpec, place{file, jobs[i].Lines()})
	}
	return err
}

func (f *Files) addItem(file, list string, n *format.Node) error {
	switch list {
	case "jobs":
		return f.addJobs(file, &format.Node{Kind: format.List, Items: []*format.Node{n}})
	case "pipelines":
		p, lines, err := pipelinefile.ParseDocument(file, n, f.values.Filter)
		if err != nil {
			return err
		}
		return f.add(list, &api.PipelineItem{Ref: pipelines.Ref{Name: p.Name}, Spec: p.Spec}, place{file, lines})
	case "apps":
		app, err := appfile.ParseDocument(file, n, f.values.Filter)
		if err != nil {
			return err
		}
		f.apps = append(f.apps, app)
		return f.add(list, &api.AppItem{AppRef: app.App, AppSpec: app.Spec}, place{file, app.Lines()})
	}

	// A field without a value is usually an unset variable of a template, and must not remove a secret or a limit.
	for _, field := range n.Fields {
		if field.Value.Kind == format.Null && field.Value.Text == "" {
			return bind.ErrorAt(file, field.Line, field.Name, "empty; give it a value, or remove it")
		}
	}
	item := reflect.New(f.list(list).Type().Elem()).Interface()
	lines, err := bind.Options{Scalar: decodeScalar, Filter: f.filterOf(list)}.Decode(file, n, item)
	if err != nil {
		return err
	}
	return f.add(list, item, place{file, lines})
}

func (f *Files) list(name string) reflect.Value { return maps.Collect(f.Lists())[name] }

func (f *Files) add(name string, item any, at place) error {
	if f.bytes += len(fielddiff.Text(item)) + 1; f.bytes > api.MaxBytes || len(f.places) == api.MaxItems {
		return bind.ErrorAt(at.file, at.lines.Of(""), name,
			fmt.Sprintf("a manifest has at most %d items and %d bytes as JSON; split it into several sets", api.MaxItems, api.MaxBytes))
	}
	if f.places == nil {
		f.places = map[string]place{}
	}

	list := f.list(name)
	f.places[fmt.Sprintf("%s[%d]", name, list.Len())] = at
	list.Set(reflect.Append(list, reflect.ValueOf(item).Elem()))
	return nil
}

// decodeScalar is the bind.ScalarFunc for all lists that have no files of their own.
func decodeScalar(dst any, text, _ string) (want string) {
	var err error
	switch p := dst.(type) {
	case *operation.Duration:
		want = "a duration such as 500ms, 30s or 24h"
		err = p.UnmarshalText([]byte(text))
	case *int64:
		want = "a whole number"
		*p, err = strconv.ParseInt(strings.ReplaceAll(text, "_", ""), 10, 64)
	case *float64:
		want = "a number"
		if *p, err = strconv.ParseFloat(text, 64); math.IsNaN(*p) || math.IsInf(*p, 0) {
			return want
		}
	default:
		return "no such field, because it is not part of a definition"
	}

	if err == nil {
		return ""
	}
	return want
}
