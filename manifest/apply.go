package manifest

import (
	"context"
	"slices"

	"nekoq/manifest/api"
	"nekoq/services/errs"
	"nekoq/services/wire"
)

// maxPlans limits how often an apply starts over because others have changed its objects.
const maxPlans = 20

func (s *Service) apply(ctx context.Context, req *api.ApplyManifestRequest) (*api.AppliedManifest, error) {
	if err := wire.RequireSupportedClient(ctx, "apply a manifest"); err != nil {
		return nil, err
	}
	req.DryRun = req.DryRun || req.Check
	if err := checkRequest(req); err != nil {
		return nil, err
	}

	inDraft := s.inDraft
	if req.DryRun {
		inDraft = s.inReadersDraft
	}

	for attempt := 1; ; attempt++ {
		p := newPlan(req)
		out := &p.report.AppliedManifest
		err := inDraft(ctx, p.make)
		if err != nil {
			return out, err
		}

		checked, err := p.Checkers.Check(ctx, p.batch.steps, attempt > 1)
		if err != nil {
			return out, err
		}
		p.batch.steps = checked.Steps
		for _, warning := range checked.Warnings {
			p.report.notef("%s", warning)
		}
		if req.DryRun {
			return out, nil
		}

		out.Revision, err = p.batch.commit(ctx, s.deps.Replica)
		if !isOutdated(err) || attempt == maxPlans {
			return out, err
		}
	}
}

// isOutdated reports whether a commit failed because the state has changed since the draft. The draft accepted
// every step, so that is what a rejected step means.
func isOutdated(err error) bool {
	if err == nil || errs.Has(err, errs.TooLarge) {
		return false
	}
	return slices.ContainsFunc(errs.From(err).Details, func(d errs.Detail) bool { return d.Field == "steps" })
}

func checkRequest(req *api.ApplyManifestRequest) error {
	items := 0
	for _, list := range req.Lists() {
		items += list.Len()
	}

	switch {
	case items > api.MaxItems:
		return errs.New(errs.TooLarge, "the manifest has %d items, and the limit is %d; split it into several sets", items, api.MaxItems)
	case req.Prune && req.Set == "":
		return errs.Invalid("set", "", "the name of the set to prune")
	case req.Repository != "" && req.Source == "":
		return errs.Invalid("repository", req.Repository, "none without source, because a set with a name of its own needs none")
	case len(req.Uploads) > 0 && !req.DryRun:
		return errs.Invalid("uploads", req.Uploads[0], "none outside a dry run; upload the packages first")
	}
	return nil
}
