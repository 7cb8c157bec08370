package areas

import (
	"context"
	"strconv"

	"nekoq/internal/share"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/warehouse/areas/api"
	"nekoq/warehouse/areas/internal/table"
)

// Rules returns the console's warnings about the limits that teams share.
func (s *Service) Rules() []console.Rule {
	areas := console.SharedLimit{
		Name: "areas.max_areas", Items: "areas",
		Remedy: "Delete unused areas, or raise areas.max_areas",
		Usage: func(ctx context.Context) share.Usage {
			t, err := s.Tree(ctx, true /* stale */)
			if err != nil || !share.NearlyReached(s.areaLimit().Max, int64(t.Len())) {
				return share.Usage{}
			}
			return s.areaUsage(t)
		},
	}
	watches := console.SharedLimit{
		Name: "areas.max_watchers", Items: "area watches", Node: s.replica.NodeID(),
		Remedy: "Stop the client that leaks watches (nekoq clients list), or raise areas.max_watchers",
		Usage:  func(context.Context) share.Usage { return s.watchers.Usage(s.watchLimit()) },
	}
	return []console.Rule{areas.Rule(), watches.Rule()}
}

func (s *Service) areaLimit() share.Limit {
	return share.Limit{Max: int64(s.cfg.Load().MaxAreas), Holders: share.Area}
}

func (s *Service) watchLimit() share.Limit {
	return share.Limit{Max: int64(s.cfg.Load().MaxWatchers), Holders: share.User}
}

// admitArea rejects one more area below parent at areas.max_areas, unless its holder is small. The area counts
// toward the limit until release is called.
func (s *Service) admitArea(t *Tree, parent string) (release func(), err error) {
	limit := s.areaLimit().Max
	holders := []string{share.TopArea(parent, t.Levels(parent))}
	count := func() map[string]int64 { return countByHolder(t) }
	if !s.newAreas.Admit(limit, int64(t.Len()), holders, count) {
		return nil, errs.New(errs.Exhausted, "too many areas: %s (areas.max_areas); delete unused areas, or raise the limit", s.areaUsage(t)).
			With(errs.Detail{Field: "areas.max_areas", Value: strconv.Itoa(t.Len()), Limit: strconv.FormatInt(limit, 10)})
	}
	return func() { s.newAreas.Release(holders) }, nil
}

func (s *Service) areaUsage(t *Tree) share.Usage {
	usage := share.Measure(s.areaLimit(), countByHolder(t))
	usage.Used = int64(t.Len()) // includes the root, which has no holder
	return usage
}

// countByHolder counts the descendants of each top area. The root holds the top areas themselves: as its own
// holder, each new one would be small.
func countByHolder(t *Tree) map[string]int64 {
	holdings := map[string]int64{}
	t.Children(api.Root, "", func(top table.Area) bool {
		holdings[api.Root]++
		holdings[top.Name] = int64(len(t.Below(top.Name)))
		return true
	})
	return holdings
}
