package importer

import (
	"context"

	"nekoq/services/errs"
	"nekoq/warehouse/config/api"
)

// Server imports one archive atomically.
type Server interface {
	Import(ctx context.Context, req api.ImportRequest) (api.Outcome, error)
}

// Import imports the parts in order. If there are several, it checks all of them in a dry run first,
// which finds most of what the server would reject.
func Import(
	ctx context.Context, server Server, req api.ImportRequest, parts [][]byte, progressf func(format string, args ...any),
) (*api.Outcome, error) {
	rounds := []bool{req.DryRun}
	if len(parts) > 1 && !req.DryRun {
		rounds = []bool{true, false}
	}

	var all api.Outcome
	for _, req.DryRun = range rounds {
		all = api.Outcome{}
		for i, archive := range parts {
			req.Archive = archive
			out, err := server.Import(ctx, req)
			if err != nil {
				return nil, withProgress(err, &all, req.DryRun)
			}
			all.Revision, all.Steps = out.Revision, append(all.Steps, out.Steps...)
			all.Problems = append(all.Problems, out.Problems...)

			if len(parts) > 1 {
				verb := "imported"
				if req.DryRun {
					verb = "checked"
				}
				progressf("part %d of %d %s, items so far: %d", i+1, len(parts), verb, len(all.Steps))
			}
		}
	}
	return &all, nil
}

// withProgress adds to a part's error how many items the earlier parts imported.
func withProgress(err error, done *api.Outcome, dryRun bool) error {
	if dryRun || len(done.Steps) == 0 {
		return err
	}
	e := errs.From(err)
	return errs.New(e.Code, "%s; items imported before the error: %d (repeating the import skips them)", e.Message, len(done.Steps)).
		With(errs.Detail{Field: done.Steps[len(done.Steps)-1].Path(), Help: "the last imported item"})
}
