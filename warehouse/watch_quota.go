package warehouse

import (
	"context"
	"strconv"

	"nekoq/services/errs"
	"nekoq/warehouse/internal/table"
)

// acquireQuotas counts the watch toward the quotas of its start key, or rejects it if one is exhausted.
// Quotas are replicated, but each node counts its own watches.
func (w *Watcher) acquireQuotas() error {
	if w.system {
		return nil
	}

	v, err := w.s.view(context.Background(), true /* stale */)
	if err != nil {
		return nil //nolint:nilerr // start also opens a view, and reports the error
	}
	defer v.Release()
	if v.meta.Quotas == 0 {
		return nil
	}

	quotas, err := table.QuotasOf(v.View, w.req.Start)
	if err != nil {
		return err
	}

	// Check all quotas before counting, so that a rejected watch counts toward none.
	p := &w.s.prefixWatches
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range quotas {
		q := &quotas[i]
		if q.MaxWatches > 0 && uint64(p.n[string(q.Prefix)]) >= q.MaxWatches {
			return errs.New(errs.QuotaExceeded, "the quota of prefix %q allows %d watches per node", q.Prefix, q.MaxWatches).
				With(errs.Detail{Field: "max_watches", Value: string(q.Prefix), Limit: strconv.FormatUint(q.MaxWatches, 10) + " watches"})
		}
	}

	for i := range quotas {
		if quotas[i].MaxWatches == 0 {
			continue
		}
		if p.n == nil {
			p.n = make(map[string]int)
		}
		k := string(quotas[i].Prefix)
		p.n[k]++
		w.quotas = append(w.quotas, k)
	}
	return nil
}
