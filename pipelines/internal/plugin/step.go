package plugin

import (
	"context"
	"encoding/json"
	"strings"

	"nekoq/mq/cloudevents"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
	"nekoq/pipelines/steps"
)

// stepResult is what a step has made of one record. It has exactly one of its fields, so that a record is
// only ever dropped by an empty list.
type stepResult struct {
	Records []json.RawMessage `json:"records"`
	Error   string            `json:"error"`
}

type step struct{ *conn }

// OpenStep starts a plug-in as a step.
func OpenStep(ctx context.Context, env connector.Env, p *api.Plugin) (steps.Processor, error) {
	c, _, err := open(ctx, env, p, "step", request{Type: "open"})
	if err != nil {
		return nil, err
	}
	return step{c}, nil
}

func (s step) Process(ctx context.Context, records []connector.Record) ([]steps.Result, error) {
	r, err := s.call(ctx, recordsRequest(records), "results")
	if err != nil {
		return nil, err
	}
	if len(r.Results) != len(records) {
		return nil, s.fail("a response has %d results for %d records: want one for each", len(r.Results), len(records))
	}

	results := make([]steps.Result, len(records))
	for i, result := range r.Results {
		if (result.Records == nil) == (result.Error == "") {
			return nil, s.fail(`result %d must have either "records" or "error"`, i)
		}
		results[i] = s.resultOf(&records[i], result)
	}
	return results, nil
}

func (s step) resultOf(from *connector.Record, result stepResult) steps.Result {
	if result.Error != "" {
		return steps.Result{Err: s.reported(result.Error)}
	}

	var records []connector.Record
	for _, event := range result.Records {
		r, err := s.recordOf(event)
		if err != nil {
			return steps.Result{Err: err}
		}
		change.RemoveTypes(&r)
		records = append(records, inherit(r, from))
	}
	return steps.Result{Records: records}
}

// inherit adds what the JSON format does not carry: the route, the original, the key and the other headers.
// An event that the step has built from scratch stays in the trace too.
func inherit(r connector.Record, from *connector.Record) connector.Record {
	r.Topic = from.Topic
	r.Original = from.Original
	if r.Attribute("type") == from.Attribute("type") {
		r.Key = from.Key
	}
	for _, h := range from.Headers {
		name := strings.ToLower(h.Name)
		if !strings.HasPrefix(name, "ce-") && name != cloudevents.ContentType && name != cloudevents.TypesHeader {
			r.Headers = append(r.Headers, h)
		}
	}
	r.Headers = r.Headers.WithTrace(from.Headers.Trace())
	return r
}
