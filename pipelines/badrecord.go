package pipelines

import (
	"context"
	"strings"

	mqapi "nekoq/mq/api"
	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// BadRecord returns the first of the records that block a pipeline.
func (s *Service) BadRecord(ctx context.Context, r *api.Ref) (*api.BadRecord, error) {
	blocking, err := s.blockingRecords(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	if len(blocking) == 0 {
		return nil, errs.New(errs.NotFound, "no bad record blocks pipeline %q", r.Name)
	}
	return &blocking[0], nil
}

// Skip lets a pipeline drop a record that blocks it.
func (s *Service) Skip(ctx context.Context, r *api.SkipRequest) (*api.Pipeline, error) {
	if _, err := s.blockingRecords(ctx, r.Name); err != nil { // only for the permissions: the applier compares the fingerprint
		return nil, err
	}
	return s.submit(ctx, table.KindSkip, r.Name, &table.Skip{Name: r.Name, Fingerprint: r.Fingerprint})
}

// blockingRecords fails unless the caller may read the data of the pipeline's source.
func (s *Service) blockingRecords(ctx context.Context, name string) (records []api.BadRecord, err error) {
	err = s.readPipeline(ctx, replica.Linearizable, name, func(view *state.View, e *table.Entry) error {
		if err := s.requireSourceAccess(ctx, view, &e.Pipeline); err != nil {
			return err
		}
		records = e.Blocking()
		return nil
	})
	return records, err
}

func (s *Service) requireSourceAccess(ctx context.Context, view *state.View, p *table.Pipeline) error {
	spec, err := storedSpec(p)
	switch {
	case err != nil:
		return err
	case spec.Source.Queue != "":
		return s.require(ctx, mqapi.Peek.Needs(&mqapi.PeekRequest{Queue: spec.Source.Queue})...)
	case spec.Source.Topic != "":
		return s.require(ctx, mqapi.GetTopic.Needs(&mqapi.GetTopicRequest{Topic: spec.Source.Topic})...)
	}

	// Other systems have no permissions here. Their data is open to the users who could give the pipeline another sink.
	allow := func(d auth.Demand) error { return s.require(ctx, d) }
	if err := allow(auth.Demand{Action: auth.Write, Resource: api.PipelineResource(p.Name)}); err != nil {
		return err
	}
	for field, c := range spec.Credentials() {
		if c.Secret != "" && strings.HasPrefix(field, "source.") {
			if _, _, err := s.readItem(ctx, view, c.Secret, allow); err != nil {
				return inField(field+".secret", err)
			}
		}
	}
	return nil
}
