package pipelines

import (
	"context"
	"slices"
	"strings"

	mqapi "nekoq/mq/api"
	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/owner"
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

// withheld replaces a runtime's text, which may quote a record or name a table or a file.
const withheld = "(hidden) The details need permission to read the pipeline's source"

// withholdTexts hides what runtimes have said about a pipeline, unless the caller may read its source.
func (s *Service) withholdTexts(ctx context.Context, d *described, o *observation) {
	var texts []*string
	for i := range d.rows {
		texts = append(texts, &d.rows[i].Failure.Reason)
		for j := range o.Reports[i] {
			status := &o.Reports[i][j].Status
			texts = append(texts, &status.Reason, &status.LastError, &status.Waiting)
		}
	}

	texts = slices.DeleteFunc(texts, func(text *string) bool { return *text == "" || *text == api.WaitingForRate })
	if len(texts) > 0 && !s.mayReadSource(ctx, d.Name) {
		for _, text := range texts {
			*text = withheld
		}
	}
}

// mayReadSource reports whether the caller, or the owner of the alert rule that asks, may read a pipeline's records.
func (s *Service) mayReadSource(ctx context.Context, name string) bool {
	allow := func(d auth.Demand) error {
		if err := s.deps.Auth.Allow(auth.Unconfirmed(ctx), auth.FromContext(ctx), d.Action, d.Resource); err != nil {
			return err
		}
		return s.deps.Owners.Check(owner.FromContext(ctx), d)
	}
	return auth.AllowsAll(s.deps.Auth) || s.readPipeline(ctx, replica.Stale, name, func(view *state.View, e *table.Entry) error {
		return s.checkSourceAccess(ctx, view, &e.Pipeline, allow)
	}) == nil
}

func (s *Service) requireSourceAccess(ctx context.Context, view *state.View, p *table.Pipeline) error {
	return s.checkSourceAccess(ctx, view, p, func(d auth.Demand) error { return s.require(ctx, d) })
}

// checkSourceAccess calls allow for each permission that reading the records of a pipeline needs.
func (s *Service) checkSourceAccess(ctx context.Context, view *state.View, p *table.Pipeline, allow func(auth.Demand) error) error {
	spec, err := storedSpec(p)
	switch {
	case err != nil:
		return err
	case spec.Source.Queue != "":
		return allow(mqapi.Peek.Needs(&mqapi.PeekRequest{Queue: spec.Source.Queue})[0])
	case spec.Source.Topic != "":
		return allow(mqapi.GetTopic.Needs(&mqapi.GetTopicRequest{Topic: spec.Source.Topic})[0])
	}

	// Other systems have no permissions here. Their data is open to the users who could give the pipeline another sink.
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
