package numgen

import (
	"context"

	"nekoq/numgen/api"
	"nekoq/numgen/internal/table"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/watch"
)

// Subjects adds generators to the console's change stream.
func (s *Service) Subjects() []console.Subject {
	return []console.Subject{{
		Kind:  "generators",
		Needs: func(string) []auth.Demand { return api.List.Needs(&api.ListRequest{}) },
		Events: func(name string) (console.Events, error) {
			if name != "" {
				return console.Events{}, errs.Invalid("of", "generators:"+name, "generators, without a name")
			}
			return console.Events{Filter: watch.Filter{Topic: watch.TopicNumgen}, Change: generatorChange}, nil
		},
	}}
}

func generatorChange(e *watch.Event) (console.NamedChange, bool) {
	return console.NamedChange{Name: string(e.Key), Deleted: e.Data.(table.Event).Deleted}, true
}

// Finders lets the console search generators by name and description.
func (s *Service) Finders() []console.Finder {
	return []console.Finder{{Kind: "generators", Find: func(ctx context.Context, q *console.Query) error {
		v, _, err := s.replica.View(ctx, replica.Stale)
		if err != nil {
			return err
		}
		defer v.Release()

		return table.List(v, "", "", func(g table.Generator) bool {
			if !q.Go([]byte(g.Name)) {
				return false
			}
			if rank := max(q.Match(g.Name), min(q.Match(g.Description), console.InContents)); rank != console.None {
				q.Found(console.Found{
					Name: g.Name, Where: g.Kind, Snippet: g.Description, Rank: rank, Link: console.Link("ids", "generators/"+g.Name),
					Needs: api.Get.Needs(&api.NameRequest{Name: g.Name}),
				})
			}
			return true
		})
	}}}
}
