package config

import (
	"bytes"
	"context"
	"net/url"
	"slices"
	"strings"

	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
	areasapi "nekoq/warehouse/areas/api"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// Subjects returns the change stream's subject config:GROUP@AREA, in which either part may be empty.
//
// With an area, the subject reports every change in that area and its ancestors regardless of the group,
// because a group may include other groups and a content may reference any item. Without an area, it
// reports the items of the group, or all items.
func (s *Service) Subjects() []console.Subject {
	return []console.Subject{{
		Kind: "config",
		Needs: func(name string) []auth.Demand {
			group, area, _ := strings.Cut(name, "@")
			return api.ListItems.Needs(&api.ItemsRequest{Area: area, Group: group})
		},
		ChangeNeeds: func(path string) []auth.Demand {
			if parts := strings.SplitN(path, "/", 3); len(parts) == 3 {
				return []auth.Demand{{Action: auth.Read, Resource: api.Resource(parts[0], parts[1], parts[2])}}
			}
			return nil
		},
		Events: func(name string) (console.Events, error) {
			group, area, _ := strings.Cut(name, "@")
			if group != "" {
				if err := api.CheckGroup("of", group); err != nil {
					return console.Events{}, err
				}
			}
			if area != "" {
				if err := areasapi.CheckName("of", area); err != nil {
					return console.Events{}, err
				}
			}

			return console.Events{
				Filter: watch.Filter{Topic: watch.TopicConfig},
				Change: func(e *watch.Event) (console.NamedChange, bool) { return s.changeOfEvent(group, area, e) },
				Since:  s.changedSince,
			}, nil
		},
	}}
}

// changeOfEvent converts an event to a change, and reports whether it belongs to the subject. An item is
// named area/group/key. Changes of group settings and scopes are named "groups" and "scopes".
func (s *Service) changeOfEvent(group, area string, e *watch.Event) (console.NamedChange, bool) {
	parts := bytes.SplitN(e.Key, []byte{0}, 3)
	if len(parts) < 3 {
		if bytes.HasSuffix(e.Key, []byte("s")) {
			return console.NamedChange{Name: "scopes"}, true
		}
		return console.NamedChange{Name: "groups"}, true
	}

	addr := api.Address{Area: string(parts[0]), Group: string(parts[1]), Key: string(parts[2])}
	v, err := s.view(context.Background(), true /* stale */)
	if err != nil {
		return console.NamedChange{Name: addr.Path()}, true // the node is stopping
	}
	defer v.Release()

	isOtherArea := area != "" && !slices.Contains(s.newResolver(context.Background(), v, nil).levelsOf(area), addr.Area)
	isOtherGroup := area == "" && group != "" && group != addr.Group
	if isOtherArea || isOtherGroup {
		return console.NamedChange{}, false
	}
	_, exists := indexOf(v).Item(addr)
	return console.NamedChange{Name: addr.Path(), Deleted: !exists}, true
}

// changedSince implements console.Events.Since. It cannot list changes, so it succeeds only if there were none.
func (s *Service) changedSince(ctx context.Context, revision uint64, _ int) ([]console.NamedChange, bool, error) {
	index, err := replica.Read(ctx, s.replica, replica.Stale, indexOf)
	return nil, err == nil && index.Counters.Revision <= revision, err
}

// Finders returns the search finders for items. One searches names and descriptions. The other searches
// the published content or, for an unpublished item, the first other content such as the draft. Secrets
// never match.
func (s *Service) Finders() []console.Finder {
	return []console.Finder{
		{Kind: "config", Find: func(ctx context.Context, q *console.Query) error {
			return s.findItems(ctx, q, func(_ *state.View, row *table.Row) (console.Rank, string) {
				rank := max(q.Match(row.Key), min(q.Match(row.Path()), console.Word), min(q.Match(row.Description), console.InContents))
				return rank, row.Description
			})
		}},
		{Kind: "config", Contents: true, Find: func(ctx context.Context, q *console.Query) error {
			return s.findItems(ctx, q, func(v *state.View, row *table.Row) (console.Rank, string) {
				for c, key := range row.CurrentContents { // only the first, which is the release if there is one
					content, _ := table.Content(v, key)
					if snippet, ok := q.MatchContent(content); ok && !c.Secret {
						return console.InContents, snippet
					}
					break
				}
				return console.None, ""
			})
		}},
	}
}

// findItems reports to q the items that match accepts.
func (s *Service) findItems(ctx context.Context, q *console.Query, match func(v *state.View, row *table.Row) (console.Rank, string)) error {
	v, err := s.view(ctx, true /* stale */)
	if err != nil {
		return err
	}
	defer v.Release()

	indexOf(v).Ascend("", func(_ string, row *table.Row) bool {
		if row.Deleted {
			return true
		}
		if !q.Go([]byte(row.Path())) {
			return false
		}

		if rank, snippet := match(v, row); rank != console.None {
			q.Found(console.Found{
				Name: row.Group + "/" + row.Key, Where: row.Area, Snippet: snippet, Rank: rank,
				Link:  console.Link("config", row.Group) + "?area=" + row.Area + "&key=" + url.QueryEscape(row.Key),
				Needs: api.GetItem.Needs(&api.ItemRequest{Address: row.Address}),
			})
		}
		return true
	})
	return nil
}
