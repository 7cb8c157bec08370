package areas

import (
	"context"

	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/watch"
	"nekoq/warehouse/areas/api"
	"nekoq/warehouse/areas/internal/table"
)

// Subjects returns the subject of the console's change stream for areas.
func (s *Service) Subjects() []console.Subject {
	return []console.Subject{{
		Kind:  "areas",
		Needs: func(string) []auth.Demand { return api.List.Needs(&api.ListRequest{}) },
		Events: func(name string) (console.Events, error) {
			if name != "" {
				return console.Events{}, errs.Invalid("of", "areas:"+name, "areas, without a name")
			}
			return console.Events{Filter: watch.Filter{Topic: Topic}, Change: toNamedChange, Since: s.changedSince}, nil
		},
	}}
}

func toNamedChange(e *watch.Event) (console.NamedChange, bool) {
	return console.NamedChange{Name: string(e.Key), Deleted: e.Data.(table.Event).Deleted}, true
}

// changedSince cannot list missed changes, because deleted areas leave no record. It succeeds only if the
// tree has not changed since revision.
func (s *Service) changedSince(ctx context.Context, revision uint64, _ int) ([]console.NamedChange, bool, error) {
	t, err := s.Tree(ctx, true /* stale */)
	return nil, err == nil && t.Revision() <= revision, err
}

// Finders returns the console's search over the names and descriptions of areas.
func (s *Service) Finders() []console.Finder {
	return []console.Finder{{Kind: "areas", Find: func(ctx context.Context, q *console.Query) error {
		t, err := s.Tree(ctx, true /* stale */)
		if err != nil {
			return err
		}

		t.Ascend("", func(a table.Area) bool {
			if !q.Go([]byte(a.Name)) {
				return false
			}
			if rank := max(q.Match(a.Name), min(q.Match(a.Description), console.InContents)); rank != console.None {
				q.Found(console.Found{
					Name: a.Name, Snippet: a.Description, Rank: rank, Link: console.Link("config", "") + "?area=" + a.Name,
					Needs: api.Get.Needs(&api.GetRequest{Name: a.Name}),
				})
			}
			return true
		})
		return nil
	}}}
}
