package warehouse

import (
	"context"

	"nekoq/internal/bytesize"
	"nekoq/internal/share"
	"nekoq/services/console"
	"nekoq/warehouse/internal/table"
)

// watchLimit is the limit of this node's key watches.
func (s *Service) watchLimit() share.Limit {
	return share.Limit{Max: s.cfg.Load().MaxWatchers, Holders: share.User}
}

// responseLimit is the limit of the large responses that this node is building.
func (s *Service) responseLimit() share.Limit {
	return share.Limit{Max: 2 * s.cfg.Load().MaxAnswerBytes, Holders: share.User, InBytes: true}
}

func (s *Service) watchRule() console.Rule {
	return console.SharedLimit{
		Name: "warehouse.max_watchers", Items: "key watches", Node: s.replica.NodeID(),
		Remedy: "Stop the client that leaks watches (nekoq clients list), or raise warehouse.max_watchers",
		Usage:  func(context.Context) share.Usage { return s.watchers.Usage(s.watchLimit()) },
	}.Rule()
}

func (s *Service) responseRule() console.Rule {
	return console.SharedLimit{
		Name: "warehouse.max_answer_bytes", Items: "large responses of key reads", Node: s.replica.NodeID(),
		Remedy: "Read fewer keys per request, or raise warehouse.max_answer_bytes",
		Usage:  func(context.Context) share.Usage { return s.responseBytes.Usage(s.responseLimit()) },
	}.Rule()
}

// largestHolders returns the end of a notice that names the three largest prefixes by their keys and history. It
// is empty for a store without quotas, which counts no prefix.
func (v *view) largestHolders() string {
	holdings := map[string]int64{}
	err := table.Quotas(v.View, func(q table.Quota) bool {
		h, err := q.Holding(v.View)
		holdings[string(q.Prefix)] = int64(h.Total())
		return err == nil
	})
	if err != nil {
		return ""
	}

	largest := share.Measure(share.Limit{Holders: share.Prefix, InBytes: true}, holdings).ListLargest()
	if largest == "" {
		return ""
	}

	text := ". With history, " + largest
	if rest, err := table.HoldingWithoutQuota(v.View, v.meta); err == nil && rest.Total() > 0 {
		text += ", and " + bytesize.Format(int64(rest.Total())) + " belong to no quota"
	}
	return text
}
