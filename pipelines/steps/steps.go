// Package steps filters, transforms and routes the records of a pipeline. Steps see a record as a
// CloudEvent in the JSON format.
//
// The server validates steps, a runtime runs them, and the command line tries them on samples.
//
// Each step is compiled and run in one of two places, both bounded over all concurrent work: in this process
// if its cost follows from small sizes (local.go), and otherwise in a capped worker process (worker.go).
package steps

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	mqapi "nekoq/mq/api"
	"nekoq/mq/cloudevents"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/steps/internal/template"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// step is a step of a definition, prepared for running.
type step struct {
	index    int
	kind     string
	field    string      // such as steps[1].filter
	rules    []api.Route // of a route
	source   string      // encoded; empty for original and plugin
	isolated bool        // it always runs in a worker
}

// Validate compiles steps without running them. The error's Detail.Field is a path such as steps[1].filter.
func Validate(steps []api.Step) error { return ValidateContext(context.Background(), steps) }

// ValidateContext is like Validate, and stops waiting for a worker when the context ends.
func ValidateContext(ctx context.Context, steps []api.Step) error {
	_, err := prepare(ctx, steps)
	return err
}

// NeedsRuntime reports whether steps are too costly to try on a cluster node: jq, plug-ins, and templates
// with JSONPath filter expressions.
func NeedsRuntime(steps []api.Step) bool {
	return slices.ContainsFunc(steps, func(s api.Step) bool {
		return s.Plugin != nil || s.JQ != "" || template.HasFilters(s.Template)
	})
}

// prepare decides where each step runs, and checks there that it compiles.
func prepare(ctx context.Context, steps []api.Step) ([]step, error) {
	prepared, localBytes := make([]step, len(steps)), 0
	for i := range steps {
		field, kinds := fmt.Sprintf("steps[%d]", i), kindsOf(&steps[i])
		if len(kinds) != 1 {
			return nil, errs.Invalid(field, strings.Join(kinds, ", "), "exactly one of filter, original, constant, template, jq, route and plugin")
		}

		s := &prepared[i]
		*s = step{index: i, kind: kinds[0], field: field + "." + kinds[0], rules: steps[i].Route}
		src := source{s.kind, textsOf(&steps[i])}
		if src.texts == nil {
			continue
		}

		s.source = string(record.Encode(&src))
		if s.isolated = localBytes+len(s.source) > maxLocalSourceBytes || src.isUnbounded(); !s.isolated {
			localBytes += len(s.source)
		}
		if err := s.check(ctx); err != nil {
			return nil, err
		}
	}
	return prepared, nil
}

func (s *step) check(ctx context.Context) error {
	check := checkLocally
	if s.isolated {
		check = checkInWorker
	}
	rejected, err := check(ctx, s)
	switch rule, inRule := errors.AsType[ruleError](rejected); {
	case err != nil:
		return err
	case inRule && s.kind == "route":
		return invalid(fmt.Sprintf("%s[%d].when", s.field, rule.index), rejected)
	case rejected != nil:
		return invalid(s.field, rejected)
	}

	if i := slices.IndexFunc(s.rules, func(r api.Route) bool { return r.Topic == "" }); i >= 0 {
		return invalid(fmt.Sprintf("%s[%d].topic", s.field, i), errors.New("a rule needs a topic"))
	}
	return nil
}

func textsOf(s *api.Step) (texts [][]byte) {
	for _, text := range [][]byte{s.Filter, s.Constant, s.Template, []byte(s.JQ)} {
		if len(text) > 0 {
			texts = append(texts, text)
		}
	}
	for _, rule := range s.Route {
		texts = append(texts, rule.When)
	}
	return texts
}

func kindsOf(s *api.Step) (kinds []string) {
	for kind, set := range map[string]bool{
		"filter": len(s.Filter) > 0, "original": s.Original, "constant": len(s.Constant) > 0, "template": len(s.Template) > 0,
		"jq": s.JQ != "", "route": len(s.Route) > 0, "plugin": s.Plugin != nil,
	} {
		if set {
			kinds = append(kinds, kind)
		}
	}
	slices.Sort(kinds)
	return kinds
}

func invalid(field string, err error) error {
	return errs.New(errs.InvalidArgument, "%s: %.1000v", field, err).With(errs.Detail{Field: field})
}

// selects reports whether the step leaves the event as it is.
func (s *step) selects() bool { return s.kind == "filter" || s.kind == "route" }

// appendResults appends the records that an outcome makes of a record.
func (s *step) appendResults(out []connector.Record, r, original *connector.Record, o *outcome) []connector.Record {
	first := len(out)
	switch s.kind {
	case "filter":
		if o.match > 0 {
			out = append(out, *r)
		}
	case "route":
		out = append(out, *r)
		if o.match > 0 {
			out[first].Topic = s.rules[o.match-1].Topic
		}
	case "original":
		out = append(out, withOriginal(r, original))
	default:
		for _, data := range o.data {
			out = append(out, withJSON(*r, data))
		}
		numberResults(r, out[first:])
	}
	return out
}

// withOriginal restores the data that the source read, and what described it.
func withOriginal(current, original *connector.Record) connector.Record {
	r := *current
	r.Data, r.Headers = original.Data, slices.DeleteFunc(slices.Clone(current.Headers), dependsOnData)
	for _, h := range original.Headers {
		if describesData(h) {
			r.Headers = append(r.Headers, h)
		}
	}

	attributes, _ := splitTypes(current.Headers)
	_, data := splitTypes(original.Headers)
	r.Headers = appendTypes(r.Headers, append(attributes, data...))
	return r
}

// withJSON replaces a record's data, and removes what described the previous data.
func withJSON(r connector.Record, data []byte) connector.Record {
	headers := make(mqapi.Headers, 0, len(r.Headers)+1)
	for _, h := range r.Headers {
		if !dependsOnData(h) {
			headers = append(headers, h)
		}
	}
	headers = append(headers, mqapi.Header{Name: cloudevents.ContentType, Value: connector.JSONType})

	attributes, _ := splitTypes(r.Headers)
	r.Data, r.Headers = data, appendTypes(headers, attributes)
	return r
}

func dependsOnData(h mqapi.Header) bool { return describesData(h) || h.Name == cloudevents.TypesHeader }

func describesData(h mqapi.Header) bool {
	for _, name := range [...]string{cloudevents.ContentType, "content-encoding", "ce-datacontenttype", "ce-dataschema"} {
		if len(h.Name) == len(name) && strings.EqualFold(h.Name, name) {
			return true
		}
	}
	return false
}

// splitTypes returns the entries of the types header.
func splitTypes(h mqapi.Headers) (attributes, data []string) {
	for entry := range strings.SplitSeq(h.Get(cloudevents.TypesHeader), ",") {
		if strings.HasPrefix(entry, "data=") {
			data = append(data, entry)
		} else if entry != "" {
			attributes = append(attributes, entry)
		}
	}
	return attributes, data
}

func appendTypes(h mqapi.Headers, entries []string) mqapi.Headers {
	if len(entries) == 0 {
		return h
	}
	return append(h, mqapi.Header{Name: cloudevents.TypesHeader, Value: strings.Join(entries, ",")})
}
