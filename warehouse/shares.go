package warehouse

import (
	"context"
	"sync/atomic"

	"nekoq/internal/bytesize"
	"nekoq/internal/share"
	"nekoq/services/console"
	"nekoq/warehouse/internal/table"
)

// userShares counts what each user holds of this node's limits.
type userShares struct {
	cfg *atomic.Pointer[Config]

	watchers      share.Counter // open watches
	responseBytes share.Counter // size of the large responses being built
}

func (u *userShares) watchLimit() share.Limit {
	return share.Limit{Max: u.cfg.Load().MaxWatchers, Holders: share.User}
}

func (u *userShares) responseLimit() share.Limit {
	return share.Limit{Max: 2 * u.cfg.Load().MaxAnswerBytes, Holders: share.User, InBytes: true}
}

func (u *userShares) watchRule(node string) console.Rule {
	return console.SharedLimit{
		Name: "warehouse.max_watchers", Items: "key watches", Node: node,
		Remedy: "Stop the client that leaks watches (nekoq clients list), or raise warehouse.max_watchers",
		Usage:  func(context.Context) share.Usage { return u.watchers.Usage(u.watchLimit()) },
	}.Rule()
}

func (u *userShares) responseRule(node string) console.Rule {
	return console.SharedLimit{
		Name: "warehouse.max_answer_bytes", Items: "large responses of key reads", Node: node,
		Remedy: "Read fewer keys per request, or raise warehouse.max_answer_bytes",
		Usage:  func(context.Context) share.Usage { return u.responseBytes.Usage(u.responseLimit()) },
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
