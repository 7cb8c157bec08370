package warehouse

import (
	"context"
	"fmt"

	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/warehouse/api"
)

// quotaWarnRatio is the fraction of a quota at which the console warns.
const quotaWarnRatio = 0.8

// Rules returns the console's rules for warning that the store, a quota or a shared limit is nearly full.
func (s *Service) Rules() []console.Rule {
	return []console.Rule{
		{Code: "store_nearly_full", Judge: s.spaceNotices},
		{Code: "history_large", Judge: s.historyNotices},
		{Code: "quota_nearly_used", Judge: s.quotaNotices},
		s.shares.watchRule(s.replica.NodeID()),
		s.shares.responseRule(s.replica.NodeID()),
	}
}

// historyNotices returns a notice if the history takes half of the store's size limit.
func (s *Service) historyNotices(ctx context.Context) []console.Notice {
	v, err := s.view(ctx, true /* stale */)
	if err != nil {
		return nil
	}
	defer v.Release()

	percent := 100 * v.meta.HistoryBytes / v.meta.StoreLimit()
	if percent < 50 {
		return nil
	}
	return []console.Notice{{
		Code: "history_large", Severity: console.Warn, Subject: "store", Link: "/portal/keys?show=quotas",
		Text:   fmt.Sprintf("The history of keys fills %d%% of the key-value store", percent) + v.largestHolders(),
		Remedy: "Compact it (nekoq kv compact REVISION), or set warehouse.compact_mode = periodic and a short enough compact_retention on every node",
	}}
}

// spaceNotices returns a notice for the most severe space alarm, if any.
func (s *Service) spaceNotices(ctx context.Context) []console.Notice {
	v, err := s.view(ctx, true /* stale */)
	if err != nil {
		return nil
	}
	defer v.Release()

	active := activeAlarms(v.meta)
	if len(active) == 0 {
		return nil
	}

	worst := active[len(active)-1]
	n := console.Notice{
		Code: "store_nearly_full", Severity: console.Warn, Subject: "store", Link: "/portal/keys?show=quotas",
		Text:   fmt.Sprintf("The key-value store is at %d%% of its size limit", 100*worst.Used/worst.Limit),
		Remedy: "Compact the history (nekoq kv compact REVISION), delete keys, or raise the limit (nekoq kv space --set-limit)",
	}
	if worst.Kind == AlarmNoSpace {
		n.Code, n.Severity, n.Text = "store_full", console.Bad, "The key-value store is full: it accepts deletes but rejects writes that need more space"
	}
	n.Text += v.largestHolders()
	return []console.Notice{n}
}

func (s *Service) quotaNotices(ctx context.Context) (notices []console.Notice) {
	quotas, err := s.Quotas(ctx, true /* stale */)
	if err != nil {
		return nil
	}

	for _, q := range quotas {
		ratio, usage := nearestLimit(q)
		if ratio < quotaWarnRatio {
			continue
		}

		n := console.Notice{
			Code: "quota_nearly_used", Severity: console.Warn,
			Subject: "keys with prefix " + q.Prefix, Source: auth.Resource{Service: "warehouse", Kind: "kv"}.StartingWith(q.Prefix),
			Remedy: "Delete unused keys, or raise the quota", Link: "/portal/keys?show=quotas",
		}
		if q.Prefix == "" {
			n.Subject = "all keys"
		}
		n.Text = "The quota for " + n.Subject + " is nearly exhausted: " + usage
		if ratio >= 1 {
			n.Code, n.Severity, n.Text = "quota_used", console.Bad, "The quota for "+n.Subject+" is exhausted, and new keys are rejected: "+usage
		}
		notices = append(notices, n)
	}
	return notices
}

// nearestLimit returns the usage of the key or byte limit, whichever is closer to exhaustion, as a
// fraction and as text.
func nearestLimit(q api.QuotaUse) (ratio float64, usage string) {
	if q.MaxKeys > 0 {
		ratio, usage = float64(q.Keys)/float64(q.MaxKeys), fmt.Sprintf("%d of %d keys", q.Keys, q.MaxKeys)
	}
	if q.MaxBytes > 0 && float64(q.Bytes)/float64(q.MaxBytes) > ratio {
		ratio, usage = float64(q.Bytes)/float64(q.MaxBytes), fmt.Sprintf("%d of %d bytes", q.Bytes, q.MaxBytes)
	}
	return ratio, usage
}
