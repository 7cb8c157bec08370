package manifest

import (
	"context"
	"slices"

	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	"nekoq/services/errs"
)

const (
	maxPlans     = 20 // how often an apply starts over because others have changed its objects
	maxDiffBytes = 4 << 20
	maxNotes     = 100
)

func (s *Service) apply(ctx context.Context, req *api.ApplyManifestRequest) (*api.AppliedManifest, error) {
	if err := checkRequest(req); err != nil {
		return nil, err
	}

	for attempt := 1; ; attempt++ {
		p := &plan{req: req, out: api.AppliedManifest{Changes: []api.ItemChange{}}, entries: map[string]*entry{}, records: map[string]*table.Item{}}
		if err := s.inDraft(ctx, p.make); err != nil || req.DryRun {
			return &p.out, err
		}

		// The draft accepted every step, so a rejected one means that the state has changed.
		err := p.commit(ctx)
		outdated := err != nil && !errs.Has(err, errs.TooLarge) &&
			slices.ContainsFunc(errs.From(err).Details, func(d errs.Detail) bool { return d.Field == "steps" })
		if !outdated || attempt == maxPlans {
			return &p.out, err
		}
	}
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
	case len(req.Uploads) > 0 && !req.DryRun:
		return errs.Invalid("uploads", req.Uploads[0], "none outside a dry run; upload the packages first")
	}
	return nil
}
