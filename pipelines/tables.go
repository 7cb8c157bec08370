package pipelines

import (
	"context"
	"net/url"
	"slices"
	"strings"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/table"
	"nekoq/pipelines/internal/tableset"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// selectionOf returns the tables of a resolved source, or nil if it is not a database.
func selectionOf(source *api.Source) (*tableset.Selection, error) {
	field, dialect := "source.postgres", tableset.Postgres()
	switch {
	case source.MySQL != nil:
		database := "?" // a runtime reports the malformed URL
		if u, err := url.Parse(source.MySQL.URL.Value); err == nil {
			database = strings.TrimPrefix(u.Path, "/")
		}
		field, dialect = "source.mysql", tableset.MySQL(database, true) // only the runtime knows whether case matters
	case source.Postgres == nil:
		return nil, nil
	}

	selection, err := tableset.Parse(source.Database(), dialect)
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "%s.%v", field, err).With(errs.Detail{Field: field})
	}
	return selection, nil
}

// replacedTables returns the tables of the stored definition, if a change selects others at the same position.
func (c *change) replacedTables() []string {
	was, now := c.old.Source.Database(), c.spec.Source.Database()
	if c.Reset || was == nil || now == nil || slices.Equal(tableset.Entries(was), tableset.Entries(now)) {
		return nil
	}
	return tableset.Entries(was)
}

// Recopy has a database source copy tables again.
func (s *Service) Recopy(ctx context.Context, r *api.RecopyRequest) (*api.Pipeline, error) {
	if len(r.Tables) == 0 {
		return nil, errs.Invalid("tables", "[]", "at least one table, or *.* for all")
	}
	err := s.readPipeline(ctx, replica.Linearizable, r.Name, func(view *state.View, e *table.Entry) error {
		return s.checkRecopy(ctx, view, e, r)
	})
	if err != nil {
		return nil, err
	}

	return s.submit(ctx, table.KindRecopy, r.Name, &table.Recopy{Name: r.Name, Tables: r.Tables})
}

func (s *Service) checkRecopy(ctx context.Context, view *state.View, e *table.Entry, r *api.RecopyRequest) error {
	resolved, err := s.resolveStored(ctx, view, &e.Pipeline)
	if err != nil {
		return err
	}

	selection, err := selectionOf(&resolved.spec.Source)
	if err != nil {
		return err
	}
	if selection == nil {
		return errs.New(errs.FailedPrecond, "pipeline %q reads no database; to read its source again, reset it", r.Name)
	}
	for _, name := range r.Tables {
		if err := selection.CheckTable(name); err != nil {
			return errs.New(errs.InvalidArgument, "tables: %v", err).With(errs.Detail{Field: "tables", Value: name})
		}
	}
	if f := e.Tasks[0].Failure; f.NeedsReset && s.mayReadSource(ctx, r.Name) { // the applier tells others no reason
		return errs.New(errs.FailedPrecond, "pipeline %q cannot continue: %s", r.Name, f.Reason)
	}
	return nil
}
