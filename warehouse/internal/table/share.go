package table

import (
	"bytes"
	"fmt"

	"nekoq/internal/bytesize"
	"nekoq/internal/clusterversion"
	"nekoq/internal/share"
	"nekoq/services/errs"
	"nekoq/services/state"
	"nekoq/warehouse/api"
)

// The end of the store is kept for those who did not fill it. These are divisors of the store's limit.
const (
	// The last 5 % are closed to the prefix that has over half of the history.
	historyReserveDivisor = 20
	// The last 2.5 % are closed to every holder of over an eighth of the store.
	smallReserveDivisor = 40
	largeHolderDivisor  = 8
)

// changeOverhead estimates the bytes that a change adds to the history besides its key and the old value.
const changeOverhead = 64

// countHistory adds rows that the change l has written to the history of the store and of the key's quotas.
func (w *writer) countHistory(l *LogRow, size int) {
	w.meta.HistoryBytes += uint64(size)
	if !w.atLeastVersion(clusterversion.KeyHistoryShares) {
		return
	}

	for _, i := range w.loadQuotas(l.Key) {
		q := &w.quotas[i]
		if q.HistoryBytes == 0 {
			q.historyFrom = l.position()
		}
		q.HistoryBytes += uint64(size)
	}
}

// uncountHistory undoes countHistory for rows that were swept. It skips a quota that is younger than the change.
func (w *writer) uncountHistory(l *LogRow, size int) {
	w.meta.HistoryBytes -= uint64(size)
	if !w.atLeastVersion(clusterversion.KeyHistoryShares) {
		return
	}

	for _, i := range w.loadQuotas(l.Key) {
		if q := &w.quotas[i]; !l.position().before(q.historyFrom) {
			q.HistoryBytes -= min(q.HistoryBytes, uint64(size))
		}
	}
}

// Holding is the part of the store that one holder has. A key's holder is its quota with the longest prefix, so
// that a quota around several teams does not make them one. The keys without a quota are one holder, which also
// has the claims, and the history that no quota has counted.
type Holding struct {
	Bytes, HistoryBytes uint64
}

// Total returns what the store's limit counts.
func (h Holding) Total() uint64 { return h.Bytes + h.HistoryBytes }

// Holding returns the quota's usage without that of the quotas nested in it. It reads at most MaxQuotas rows.
func (q *Quota) Holding(r state.Reader) (h Holding, err error) {
	h = Holding{Bytes: q.Bytes, HistoryBytes: q.HistoryBytes}
	key := quotaKey(q.Prefix)
	end := api.PrefixEnd(key)

	var child Quota // the last quota directly below q; its usage includes that of deeper ones
	r.Scan(TableQuota, append(key, 0), end, func(k, v []byte) bool {
		if len(child.Prefix) > 0 && bytes.HasPrefix(k[1:], child.Prefix) {
			return true
		}
		if child, err = decodeQuota(k, v); err != nil {
			return false
		}
		h.Bytes -= min(h.Bytes, child.Bytes)
		h.HistoryBytes -= min(h.HistoryBytes, child.HistoryBytes)
		return true
	})
	return h, err
}

// HoldingWithoutQuota returns the holding of the keys without a quota. It is zero if one quota covers all keys.
func HoldingWithoutQuota(r state.Reader, m Meta) (Holding, error) {
	if _, coversAll := r.Get(TableQuota, quotaKey(nil)); coversAll {
		return Holding{}, nil
	}
	store := Quota{Bytes: m.Bytes, HistoryBytes: m.HistoryBytes}
	return store.Holding(r)
}

// storeCeiling returns the size of the store at which the command's puts are rejected. Claims on locks and
// elections count as a small holder, so they outlast a store that is full of keys.
func (g *growth) storeCeiling() uint64 {
	limit := g.w.meta.StoreLimit()
	if g.puts == g.systemPuts && g.w.atLeastVersion(clusterversion.KeyHistoryShares) {
		return uint64(share.Ceiling(int64(limit)))
	}
	return limit
}

// checkShares rejects puts that would end in a part of the store that is closed to their holder. A store without
// quotas has only one holder, which may fill it.
func (g *growth) checkShares() error {
	m := &g.w.meta
	if m.Quotas == 0 || !g.wouldEnter(historyReserveDivisor) || !g.w.atLeastVersion(clusterversion.KeyHistoryShares) {
		return nil
	}

	for i, d := range g.byQuota {
		if d.ownPuts == 0 {
			continue
		}
		if err := g.checkShareOf(&g.w.quotas[i]); err != nil {
			return err
		}
	}

	if g.putsWithoutQuota == 0 || !g.wouldEnter(smallReserveDivisor) {
		return nil
	}
	h, err := HoldingWithoutQuota(g.w.reader(), *m)
	if err != nil || !g.wouldBeLarge(h) {
		return err
	}
	return shareError(m, "the keys without a quota have", h)
}

func (g *growth) checkShareOf(q *Quota) error {
	h, err := q.Holding(g.w.reader())
	if err != nil {
		return err
	}

	// Most of a small history is not what fills the store.
	m := &g.w.meta
	hasMostHistory := h.HistoryBytes > m.HistoryBytes/2 && !share.IsSmall(int64(m.StoreLimit()), int64(h.HistoryBytes))
	crowdsOutSmall := g.wouldEnter(smallReserveDivisor) && g.wouldBeLarge(h)
	if hasMostHistory || crowdsOutSmall {
		return shareError(m, fmt.Sprintf("prefix %q has", q.Prefix), h)
	}
	return nil
}

// added estimates how much the command adds to the store. It frees nothing, since old values move to the history.
func (g *growth) added() uint64 {
	return uint64(g.size.newBytes + 2*g.size.keyBytes + changeOverhead*g.size.keys)
}

// wouldEnter reports whether the command would leave less of the store free than its limit over divisor.
func (g *growth) wouldEnter(divisor uint64) bool {
	limit := g.w.meta.StoreLimit()
	return g.w.meta.Used()+g.added() > limit-limit/divisor
}

func (g *growth) wouldBeLarge(h Holding) bool {
	return h.Total()+g.added() > g.w.meta.StoreLimit()/largeHolderDivisor
}

// shareError returns the error of checkShares. holderHas names the holder, and ends with a verb.
func shareError(m *Meta, holderHas string, h Holding) error {
	size := func(n uint64) string { return bytesize.Format(int64(n)) }
	return errs.New(errs.QuotaExceeded,
		"the key-value store is nearly full, and the rest is kept for others: %s %s of history and %s of current data, of %s; "+
			"compact the history (nekoq kv compact REVISION), delete keys, or raise the limit (nekoq kv space --set-limit)",
		holderHas, size(h.HistoryBytes), size(h.Bytes), size(m.StoreLimit())).
		With(m.usageDetail())
}
