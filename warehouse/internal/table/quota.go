package table

import (
	"bytes"
	"cmp"
	"fmt"
	"strconv"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/warehouse/api"
)

// SystemPrefix starts the keys that are reserved for the system. They are hidden from users' ranges and
// count toward no quota.
const SystemPrefix = "/_sys/"

var systemPrefix, systemEnd = []byte(SystemPrefix), []byte("/_sys0")

// DefaultLimit is the limit of the whole store in bytes until one is set.
const DefaultLimit = 8 << 30

// MaxQuotas is the maximum number of prefixes with a quota.
const MaxQuotas = 10_000

// Quota holds the limits and the usage of a prefix. A zero limit means unlimited.
type Quota struct {
	Prefix     []byte
	MaxBytes   uint64 // size of the current keys and values
	MaxKeys    uint64
	MaxWatches uint64 // open watches per node
	WriteRate  uint64 // puts per second, with a burst of one second

	Bytes, Keys uint64 // current usage
	tokens      uint64 // token bucket of WriteRate, in thousandths of a put
	refilledAt  int64  // Unix nanoseconds

	// HistoryBytes is the size of the history of the quota's keys, from the change at historyFrom on. Older
	// changes were made before the quota existed, or before the cluster version that counts them.
	HistoryBytes uint64
	historyFrom  logPos
}

func quotaKey(prefix []byte) []byte { return append([]byte{'q'}, prefix...) }

// QuotaRow returns the row of a prefix's quota.
func QuotaRow(prefix []byte) state.NamedRow {
	return state.NamedRow{Table: TableQuota, Key: quotaKey(prefix), Noun: "the quota of", Name: string(prefix)}
}

// write stores the quota. Without history, its row has the format of the versions that count none.
func (q *Quota) write(tx *state.Tx) {
	row := record.AppendUints(make([]byte, 0, 64),
		q.MaxBytes, q.MaxKeys, q.MaxWatches, q.WriteRate, q.Bytes, q.Keys, q.tokens, uint64(q.refilledAt))
	if q.HistoryBytes > 0 {
		row = record.AppendUints(row, q.HistoryBytes, q.historyFrom.revision, uint64(q.historyFrom.sub))
	}
	tx.Put(TableQuota, quotaKey(q.Prefix), row)
}

func decodeQuota(k, v []byte) (q Quota, err error) {
	q.Prefix = bytes.Clone(k[1:])

	r := record.NewReader(v)
	r.Uints(&q.MaxBytes, &q.MaxKeys, &q.MaxWatches, &q.WriteRate, &q.Bytes, &q.Keys, &q.tokens)
	q.refilledAt = int64(r.Uint())
	if r.Len() > 0 {
		r.Uints(&q.HistoryBytes, &q.historyFrom.revision)
		q.historyFrom.sub = uint32(r.Uint())
	}
	return q, r.Err("a quota")
}

// Quotas calls fn with every quota in the order of prefixes.
func Quotas(r state.Reader, fn func(q Quota) bool) error {
	var err error
	r.Scan(TableQuota, nil, nil, func(k, v []byte) bool {
		var q Quota
		if q, err = decodeQuota(k, v); err != nil {
			return false
		}
		return fn(q)
	})
	return err
}

// QuotasOf returns the quotas that apply to key, longest prefix first.
func QuotasOf(r state.Reader, key []byte) (out []Quota, err error) {
	candidate := quotaKey(key)
	for {
		var k, v []byte
		r.ScanReverse(TableQuota, nil, append(bytes.Clone(candidate), 0), func(qk, qv []byte) bool {
			k = qk
			v = qv
			return false
		})
		if k == nil {
			return out, nil
		}

		// If k is not a prefix of key, continue from their common prefix: no longer prefix of the
		// candidate has a quota.
		if n := commonPrefixLen(k, candidate); n < len(k) {
			candidate = candidate[:n]
			if n == 0 {
				return out, nil
			}
			continue
		}

		q, err := decodeQuota(k, v)
		if err != nil {
			return nil, err
		}
		out = append(out, q)
		if len(k) == 1 {
			return out, nil
		}
		candidate = candidate[:len(k)-1]
	}
}

func commonPrefixLen(a, b []byte) int {
	n := min(len(a), len(b))
	for i := range n {
		if a[i] != b[i] {
			return i
		}
	}
	return n
}

// loadQuotas loads the quotas that apply to key into w.quotas, and returns their indexes, longest prefix
// first. One change asks several times, so the last result is kept.
func (w *writer) loadQuotas(key []byte) []int {
	if w.meta.Quotas == 0 || bytes.HasPrefix(key, systemPrefix) {
		return nil
	}
	if len(key) > 0 && bytes.Equal(key, w.lastKey) {
		return w.lastQuotas
	}

	found, err := QuotasOf(w.reader(), key)
	if err != nil {
		panic(err) // a damaged row halts the node
	}

	var out []int
next:
	for _, q := range found {
		for i := range w.quotas {
			if bytes.Equal(w.quotas[i].Prefix, q.Prefix) {
				out = append(out, i)
				continue next
			}
		}
		w.quotas = append(w.quotas, q)
		out = append(out, len(w.quotas)-1)
	}

	w.lastKey = append(w.lastKey[:0], key...)
	w.lastQuotas = out
	return out
}

// updateQuotas adds the deltas keys and size to the usage of the quotas that apply to key.
func (w *writer) updateQuotas(key []byte, keys, size int64) {
	for _, i := range w.loadQuotas(key) {
		q := &w.quotas[i]
		q.Keys = uint64(max(int64(q.Keys)+keys, 0))
		q.Bytes = uint64(max(int64(q.Bytes)+size, 0))
	}
}

// growth sums what a command will add, so that limits can be checked before anything is written.
type growth struct {
	w       *writer
	bytes   int64           // change in the size of all current keys and values
	puts    int64           // counted because every put grows the history
	byQuota []delta         // indexed like w.quotas
	txnPuts []pendingPut    // the transaction's puts so far
	removed map[string]bool // the keys that the transaction has deleted so far
	size    revisionSize

	systemPuts       int64 // puts of system keys
	putsWithoutQuota int64 // puts of other keys to which no quota applies
}

type delta struct {
	keys, bytes, puts int64
	ownPuts           int64 // puts to which no quota with a longer prefix applies
}

func (g *growth) add(key []byte, d delta) {
	g.bytes += d.bytes
	g.puts += d.puts

	quotas := g.w.loadQuotas(key)
	for _, i := range quotas {
		for len(g.byQuota) <= i {
			g.byQuota = append(g.byQuota, delta{})
		}
		g.byQuota[i].keys += d.keys
		g.byQuota[i].bytes += d.bytes
		g.byQuota[i].puts += d.puts
	}

	switch {
	case len(quotas) > 0:
		g.byQuota[quotas[0]].ownPuts += d.puts
	case bytes.HasPrefix(key, systemPrefix):
		g.systemPuts += d.puts
	default:
		g.putsWithoutQuota += d.puts
	}
}

func (g *growth) put(key []byte, size int, exists bool, oldSize int) {
	g.size.add(key, size, oldSize)
	if exists {
		g.add(key, delta{bytes: int64(size - oldSize), puts: 1})
		return
	}
	g.add(key, delta{keys: 1, bytes: int64(len(key) + size), puts: 1})
}

func (g *growth) remove(key []byte, size int) {
	g.size.add(key, 0, size)
	g.add(key, delta{keys: -1, bytes: -int64(len(key) + size)})
}

// removeOnce is remove for a transaction, whose deletes may overlap. From cluster version 3, a key frees
// its space only once. Repeats still count toward the size of the revision, which bounds the scans.
func (g *growth) removeOnce(key []byte, size int) {
	if g.removed[string(key)] {
		g.size.add(key, 0, size)
		return
	}
	if g.w.tx.AtLeastVersion(clusterversion.QuotaAfterRemoval) {
		if g.removed == nil {
			g.removed = map[string]bool{}
		}
		g.removed[string(key)] = true
	}
	g.remove(key, size)
}

// check rejects a client's growth that exceeds a limit, a quota, a share or a write rate. Otherwise it consumes
// the write-rate tokens for the puts.
func (g *growth) check() error {
	if err := g.checkLimits(); err != nil {
		return err
	}
	if err := g.checkShares(); err != nil {
		return err
	}
	return g.takeTokens() // last, so that a rejected command consumes none
}

// checkLimits rejects growth that exceeds the size of a revision, of the store or of a quota.
func (g *growth) checkLimits() error {
	if err := g.checkRevisionSize(); err != nil {
		return err
	}

	m := &g.w.meta
	if g.puts > 0 && m.Used()+uint64(max(g.bytes, 0)) >= g.storeCeiling() {
		return errs.New(errs.QuotaExceeded,
			"the key-value store is full: %d of %d bytes used; delete keys or compact the history", m.Used(), m.StoreLimit()).
			With(m.usageDetail())
	}

	for i, d := range g.byQuota {
		q := &g.w.quotas[i]
		if d.bytes > 0 && q.MaxBytes > 0 && q.Bytes+uint64(d.bytes) > q.MaxBytes {
			return quotaError(q, "bytes", q.Bytes, q.MaxBytes)
		}
		if d.keys > 0 && q.MaxKeys > 0 && q.Keys+uint64(d.keys) > q.MaxKeys {
			return quotaError(q, "keys", q.Keys, q.MaxKeys)
		}
	}
	return nil
}

// takeTokens consumes the write-rate tokens of all quotas, or of none if one has too few.
func (g *growth) takeTokens() error {
	for i, d := range g.byQuota {
		q := &g.w.quotas[i]
		if d.puts == 0 || q.WriteRate == 0 {
			continue
		}
		if !q.refill(g.w.time, uint64(d.puts)) {
			return errs.New(errs.TooManyRequests, "the quota of prefix %q allows %d writes per second; try again later", q.Prefix, q.WriteRate).
				With(errs.Detail{Field: "write_rate", Value: string(q.Prefix), Limit: strconv.FormatUint(q.WriteRate, 10) + " per second"})
		}
	}

	for i, d := range g.byQuota {
		if q := &g.w.quotas[i]; q.WriteRate > 0 {
			q.tokens -= min(q.tokens, 1000*uint64(max(d.puts, 0)))
		}
	}
	return nil
}

func quotaError(q *Quota, unit string, used, limit uint64) error {
	return errs.New(errs.QuotaExceeded, "the quota of prefix %q is exhausted: %d of %d %s; delete keys with that prefix or raise the quota",
		q.Prefix, used, limit, unit).
		With(errs.Detail{Field: "max_" + unit, Value: string(q.Prefix), Limit: strconv.FormatUint(limit, 10) + " " + unit})
}

// refill adds the tokens accrued since the last refill, and reports whether there are enough for n puts.
// A full bucket allows any number, or else a transaction larger than the rate could never run.
func (q *Quota) refill(now int64, n uint64) bool {
	full := 1000 * q.WriteRate
	elapsed := uint64(max(now-q.refilledAt, 0))
	if q.refilledAt == 0 || elapsed >= 1e9 {
		q.tokens = full
	} else {
		q.tokens = min(full, q.tokens+elapsed*q.WriteRate/1e6)
	}
	q.refilledAt = now
	return q.tokens >= 1000*n || q.tokens == full
}

// Used returns the size of the store in bytes, including its history.
func (m *Meta) Used() uint64 { return m.Bytes + m.HistoryBytes }

// StoreLimit is the limit of the whole store in bytes.
func (m *Meta) StoreLimit() uint64 {
	return cmp.Or(m.Limit, DefaultLimit)
}

// usageDetail describes the store's usage in an error.
func (m *Meta) usageDetail() errs.Detail {
	return errs.Detail{Field: "store", Value: strconv.FormatUint(m.Used(), 10), Limit: strconv.FormatUint(m.StoreLimit(), 10) + " bytes"}
}

// QuotaCommand is the payload of KindQuota. All limits zero removes the quota.
type QuotaCommand struct {
	Prefix                                   []byte
	MaxBytes, MaxKeys, MaxWatches, WriteRate uint64
}

// Encode returns the payload.
func (c *QuotaCommand) Encode() []byte {
	return record.AppendBytes(record.AppendUints(nil, c.MaxBytes, c.MaxKeys, c.MaxWatches, c.WriteRate), c.Prefix)
}

// MaxWriteRate is the maximum write rate of a quota, in puts per second.
const MaxWriteRate = 1_000_000_000

func applyQuota(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	var c QuotaCommand
	r := record.NewReader(cmd.Payload)
	r.Uints(&c.MaxBytes, &c.MaxKeys, &c.MaxWatches, &c.WriteRate)
	c.Prefix = r.Bytes()
	if err := r.Err("a quota change"); err != nil {
		return nil, err
	}

	if len(c.Prefix) > MaxKey {
		return nil, TooLarge("prefix", len(c.Prefix), MaxKey)
	}
	if c.WriteRate > MaxWriteRate {
		return nil, errs.Invalid("write_rate", c.WriteRate, "0 to "+strconv.Itoa(MaxWriteRate)+" per second")
	}
	m, err := ReadMeta(tx)
	if err != nil {
		return nil, err
	}
	k := quotaKey(c.Prefix)
	row, exists := tx.Get(TableQuota, k)
	if c.MaxBytes|c.MaxKeys|c.MaxWatches|c.WriteRate == 0 {
		if !exists {
			return nil, errs.New(errs.NotFound, "prefix %q has no quota", c.Prefix)
		}
		m.Quotas--
		tx.Note(state.Note{Kind: "key", Name: c.Prefix, Action: "unlimit", Detail: "everything below"})
		tx.Delete(TableQuota, k)
		tx.Put(TableMeta, metaKey, m.encode())
		return nil, nil
	}

	q := Quota{Prefix: c.Prefix}
	if exists {
		if q, err = decodeQuota(k, row); err != nil {
			return nil, err
		}
	} else {
		if m.Quotas >= MaxQuotas {
			return nil, errs.New(errs.Exhausted, "too many quotas: the limit is %d", m.Quotas)
		}
		q.initUsage(tx)
		m.Quotas++
		tx.Put(TableMeta, metaKey, m.encode())
	}
	q.MaxBytes = c.MaxBytes
	q.MaxKeys = c.MaxKeys
	q.MaxWatches = c.MaxWatches
	q.WriteRate = c.WriteRate
	q.write(tx)
	tx.Note(state.Note{
		Kind:   "key",
		Name:   c.Prefix,
		Action: "limit",
		Detail: fmt.Sprintf("everything below: bytes %d, keys %d, watches %d, writes a second %d",
			c.MaxBytes, c.MaxKeys, c.MaxWatches, c.WriteRate),
	})
	return nil, nil
}

// initUsage computes the usage of a new quota from the count index. It reads at most a few hundred rows
// for any prefix.
func (q *Quota) initUsage(tx *state.Tx) {
	counts := &tx.Index(IndexCount).(*countIndex).Counts
	start := q.Prefix
	end := api.PrefixEnd(q.Prefix)
	all := counts.Sum(tx, start, end)

	// Narrow the range to the system keys.
	from := start
	to := end
	if bytes.Compare(from, systemPrefix) < 0 {
		from = systemPrefix
	}
	if to == nil || bytes.Compare(to, systemEnd) > 0 {
		to = systemEnd
	}
	system := counts.Sum(tx, from, to)
	q.Keys = all.Keys - system.Keys
	q.Bytes = all.Bytes - system.Bytes
}

func applyLimit(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	n, err := decodeNumber(cmd)
	if err != nil {
		return nil, err
	}
	m, err := ReadMeta(tx)
	if err != nil {
		return nil, err
	}
	m.Limit = n
	tx.Put(TableMeta, metaKey, m.encode())
	tx.Note(state.Note{Kind: "key", Action: "limit", Detail: strconv.FormatUint(n, 10) + " bytes for all keys"})
	return nil, nil
}
