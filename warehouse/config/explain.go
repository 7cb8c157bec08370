package config

import (
	"bytes"
	"context"
	"slices"
	"strings"

	"nekoq/internal/bytesize"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// An explanation truncates each content to maxLevelBytes, and all contents together to maxExplainBytes.
const (
	maxLevelBytes   = 4 << 10
	maxExplainBytes = 16 << 20
)

// explain returns a client's effective configuration with all candidate items ("levels") for each key. It
// also lists the keys that the client does not receive.
func (s *Service) explain(ctx context.Context, v *state.View, query *effectiveQuery) (*api.Effective, error) {
	query.mayReadSecret = func(api.Address) bool { return false } // explanations are for display, so never include secrets
	e, err := s.effective(ctx, v, query, "")
	if err != nil {
		return nil, err
	}
	levels, err := s.newResolver(ctx, v, &query.client).levelsByKey(e.Area, query)
	if err != nil {
		return nil, err
	}

	e.Values = slices.Clone(e.Values) // the slice may be shared with the cache
	for i := range e.Values {
		value := &e.Values[i]
		value.Levels = levels[value.Key]
		delete(levels, value.Key)
		for j := range value.Levels {
			value.Levels[j].Counts = value.Levels[j].Address == value.Origin.Address
		}
	}
	for key, keyLevels := range levels {
		e.Unseen = append(e.Unseen, api.Unseen{Key: key, Levels: keyLevels})
	}
	slices.SortFunc(e.Unseen, func(query, b api.Unseen) int { return strings.Compare(query.Key, b.Key) })
	return e, nil
}

// levelsByKey returns the items that could supply each key of the queried group, in order of precedence.
func (res *resolver) levelsByKey(area string, query *effectiveQuery) (map[string][]api.Level, error) {
	out, remaining := map[string][]api.Level{}, maxExplainBytes
	var err error
	for _, src := range res.sources(query.Group) {
		for _, level := range res.levelsOf(area) {
			first := string(table.ItemKey(api.Address{Area: level, Group: src.group, Key: query.Key}))
			res.index.AscendIn(level, src.group, first, func(_ string, row *table.Row) bool {
				if query.Key != "" && row.Key != query.Key {
					return false
				}
				if row.Deleted {
					return true
				}

				var l api.Level
				if l, err = res.levelOf(row, src.via, &remaining); err == nil {
					out[row.Key] = append(out[row.Key], l)
				}
				return err == nil
			})
			if err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

// levelOf describes the content that an item would supply to the client, and subtracts the returned bytes
// from remaining. It omits the bytes of secrets, and of hidden items, which only their managers may read.
func (res *resolver) levelOf(row *table.Row, via string, remaining *int) (api.Level, error) {
	l := api.Level{ItemContent: api.ItemContent{Item: listed(res.view, row)}, Via: via}
	p, ok := res.selectContent(row)
	if !ok {
		return l, nil
	}
	l.Which, l.Type, l.Secret = "release", p.content.Type, p.content.Secret
	if p.canary != "" {
		l.Which = "gray:" + p.canary
	}
	if api.Hidden(row.Key) || p.content.Secret {
		return l, nil
	}

	b, err := res.load(&p)
	if err != nil {
		return l, err
	}
	limit := min(maxLevelBytes, *remaining)
	l.Cut = len(b) > limit
	b = bytesize.Truncate(b, limit)
	*remaining -= len(b)
	l.Bytes = bytes.Clone(b)
	return l, nil
}
