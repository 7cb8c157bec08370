package config

import (
	"context"
	"sync/atomic"

	"nekoq/internal/share"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/state"
	"nekoq/warehouse/areas"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
	"nekoq/warehouse/internal/creations"
)

// Rules returns the console's warnings about the limits that teams share, and about scheduled releases.
func (s *Service) Rules() []console.Rule {
	items := console.SharedLimit{
		Name: "config.max_items", Items: "configuration items",
		Remedy: "Delete unused items, or raise config.max_items", Link: console.Link("config", ""),
		Usage: s.items.usage,
	}
	listeners := console.SharedLimit{
		Name: "config.max_listeners", Items: "clients that listen for configuration", Node: s.replica.NodeID(),
		Remedy: "Stop the client that leaks watches (nekoq clients list), or raise config.max_listeners",
		Usage:  func(context.Context) share.Usage { return s.listeners.active.Usage(s.cfg.Load().listenerLimit()) },
	}
	return []console.Rule{items.Rule(), listeners.Rule(), scheduleRule(s)}
}

func (c *Config) listenerLimit() share.Limit {
	return share.Limit{Max: int64(c.MaxListeners), Holders: share.User}
}

// itemLimiter enforces config.max_items.
type itemLimiter struct {
	cfg      *atomic.Pointer[Config]
	view     func(ctx context.Context, stale bool) (*state.View, error)
	inFlight creations.InFlight
}

func (l *itemLimiter) limit() share.Limit {
	return share.Limit{Max: int64(l.cfg.Load().MaxItems), Holders: share.Area}
}

// usage returns the usage of config.max_items if it is nearly reached.
func (l *itemLimiter) usage(ctx context.Context) share.Usage {
	v, err := l.view(ctx, true /* stale */)
	if err != nil {
		return share.Usage{}
	}
	defer v.Release()

	limit := l.limit()
	if !share.NearlyReached(limit.Max, int64(indexOf(v).Counters.Items)) {
		return share.Usage{}
	}
	return share.Measure(limit, itemsByTopArea(v))
}

// admit rejects the items that do not exist yet if they would exceed config.max_items, unless their holders
// are small. They count toward the limit until release is called.
func (l *itemLimiter) admit(v *state.View, items ...api.Address) (release func(), err error) {
	index := indexOf(v)
	var holders []string
	for _, item := range items {
		if _, exists := index.Item(item); !exists {
			holders = append(holders, share.TopArea(item.Area, areas.TreeOf(v).Levels(item.Area)))
		}
	}

	limit := l.limit()
	count := func() map[string]int64 { return itemsByTopArea(v) }
	if !l.inFlight.Admit(limit.Max, int64(index.Counters.Items), holders, count) {
		return nil, errs.New(errs.Exhausted,
			"too many items: %s (config.max_items); delete unused items, add fewer, or raise the limit", share.Measure(limit, count())).
			With(errs.Detail{Field: "config.max_items", Value: itoa(int64(index.Counters.Items)), Limit: itoa(limit.Max)})
	}
	return func() { l.inFlight.Release(holders) }, nil
}

// check is admit for a request that writes nothing.
func (l *itemLimiter) check(v *state.View, items ...api.Address) error {
	release, err := l.admit(v, items...)
	if err != nil {
		return err
	}
	release()
	return nil
}

// admitOps is admit for the items that ops would create.
func (l *itemLimiter) admitOps(ctx context.Context, ops []table.Op) (release func(), err error) {
	v, err := l.view(ctx, true /* stale */)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	return l.admit(v, itemsWithContent(ops)...)
}

// itemsWithContent returns the items of the ops that create their item if it is missing. A rollback is left out,
// so that a deletion can always be undone.
func itemsWithContent(ops []table.Op) (items []api.Address) {
	for i := range ops {
		if ops[i].Content != nil || ops[i].Verb == table.DoImport {
			items = append(items, ops[i].Address)
		}
	}
	return items
}

func itemsByTopArea(v *state.View) map[string]int64 {
	tree := areas.TreeOf(v)
	holdings := map[string]int64{}
	for area, items := range indexOf(v).ItemsByArea {
		holdings[share.TopArea(area, tree.Levels(area))] += items
	}
	return holdings
}
