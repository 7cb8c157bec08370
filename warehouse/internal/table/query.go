package table

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"nekoq/services/state"
	"nekoq/warehouse/api"
)

// VisibleRange calls fn with the latest records of [start, end). It skips system keys, unless the range
// lies entirely within SystemPrefix.
func VisibleRange(r state.Reader, start, end []byte, fn Visit) error {
	return VisibleRangeAt(r, Meta{}, start, end, ^uint64(0), fn)
}

// VisibleRangeAt is VisibleRange at revision rev.
func VisibleRangeAt(r state.Reader, m Meta, start, end []byte, rev uint64, fn Visit) error {
	return forEachVisible(start, end, scanAt(r, m, rev, fn))
}

// scanAt returns a function that scans a range at rev, and returns errStop once fn returns false.
func scanAt(r state.Reader, m Meta, rev uint64, fn Visit) func(start, end []byte) error {
	return func(start, end []byte) error {
		more := true
		err := Range(r, m, start, end, rev, func(k []byte, rec *Record) bool {
			more = fn(k, rec)
			return more
		})
		if err == nil && !more {
			return errStop
		}
		return err
	}
}

// errStop ends a scan early. It is not a failure.
var errStop = errors.New("stop")

// forEachVisible calls scan with the parts of [start, end) before and after the system keys, until scan
// returns errStop or fails. A range entirely within SystemPrefix is passed unchanged.
func forEachVisible(start, end []byte, scan func(start, end []byte) error) error {
	err := splitVisible(start, end, scan)
	if err == errStop {
		return nil
	}
	return err
}

// isSystemRange reports whether a range lies entirely within SystemPrefix. Only such ranges return system keys.
func isSystemRange(start, end []byte) bool {
	return bytes.HasPrefix(start, systemPrefix) && end != nil && bytes.Compare(end, systemEnd) <= 0
}

func splitVisible(start, end []byte, scan func(start, end []byte) error) error {
	if end != nil && bytes.Compare(start, end) >= 0 {
		return nil
	}
	if isSystemRange(start, end) || bytes.Compare(start, systemEnd) >= 0 || (end != nil && bytes.Compare(end, systemPrefix) <= 0) {
		return scan(start, end)
	}

	// The range overlaps the system keys, so scan the parts before and after them.
	if bytes.Compare(start, systemPrefix) < 0 {
		if err := scan(start, systemPrefix); err != nil {
			return err
		}
	}

	if end != nil && bytes.Compare(end, systemEnd) <= 0 {
		return nil
	}
	return scan(systemEnd, end)
}

// Query reads ranges. R, Meta and Counts must describe the same state.
type Query struct {
	R      state.Reader
	Meta   Meta
	Counts Counter
	// Reserve reserves n more bytes of memory for the response, or releases memory if n is negative. An
	// error aborts the range. If Reserve is nil, memory is unlimited.
	Reserve func(n int64) error
	// Readable lists the ranges that the caller may read, sorted and without overlap. Nil allows all keys.
	Readable []Bounds
}

// Bounds is the key range [Start, End). A nil End is unbounded.
type Bounds struct{ Start, End []byte }

// forEachVisible is like the function of the same name, but restricted to q.Readable.
func (q *Query) forEachVisible(start, end []byte, scan func(start, end []byte) error) error {
	if q.Readable == nil {
		return forEachVisible(start, end, scan)
	}

	for _, w := range q.Readable {
		from := start
		to := end
		if bytes.Compare(w.Start, from) > 0 {
			from = w.Start
		}
		if w.End != nil && (to == nil || bytes.Compare(w.End, to) < 0) {
			to = w.End
		}

		if isSystemRange(from, to) && !isSystemRange(start, end) {
			continue // narrowing a range must not expose system keys
		}
		switch err := splitVisible(from, to, scan); {
		case err == errStop:
			return nil
		case err != nil:
			return err
		}
	}
	return nil
}

// canSee reports whether the caller may read key.
func (q *Query) canSee(key []byte) bool {
	return q.Readable == nil || slices.ContainsFunc(q.Readable, func(w Bounds) bool {
		return bytes.Compare(w.Start, key) <= 0 && (w.End == nil || bytes.Compare(key, w.End) < 0)
	})
}

func (q *Query) reserve(n int64) error {
	if q.Reserve == nil {
		return nil
	}
	return q.Reserve(n)
}

// CheckQuery rejects a request for a compacted or future revision.
func (m Meta) CheckQuery(req *api.RangeRequest) error {
	if req.Revision == 0 {
		return nil
	}
	return m.CheckRevision(req.Revision)
}

func matchesFilters(req *api.RangeRequest, rec *Record) bool {
	matchesMod := rec.ModRevision >= req.MinMod && (req.MaxMod == 0 || rec.ModRevision <= req.MaxMod)
	matchesCreate := rec.CreateRevision >= req.MinCreate && (req.MaxCreate == 0 || rec.CreateRevision <= req.MaxCreate)
	return matchesMod && matchesCreate
}

// hasFilters reports whether req filters keys by revision.
func hasFilters(req *api.RangeRequest) bool {
	return req.MinMod|req.MaxMod|req.MinCreate|req.MaxCreate != 0
}

// needsSort reports whether req asks for an order other than ascending by key.
func needsSort(req *api.RangeRequest) bool {
	return req.SortBy != api.SortByKey || req.Order == api.Descending
}

// comparator returns the comparison function for the requested order.
func comparator(req *api.RangeRequest) func(a, b *api.KV) int {
	by := func(a, b *api.KV) int {
		switch req.SortBy {
		case api.SortByVersion:
			return cmp.Compare(a.Version, b.Version)
		case api.SortByCreate:
			return cmp.Compare(a.CreateRevision, b.CreateRevision)
		case api.SortByMod:
			return cmp.Compare(a.ModRevision, b.ModRevision)
		case api.SortByValue:
			return bytes.Compare(a.Value, b.Value)
		}
		return bytes.Compare(a.Key, b.Key)
	}

	if req.Order == api.Descending {
		return func(a, b *api.KV) int { return -by(a, b) }
	}
	return by
}

// minLogBudget is the number of log rows that Count is willing to read even for a small range, before it
// scans the range instead.
const minLogBudget = 20_000

// probeRows is the number of log rows after which Count extrapolates their total.
const probeRows = 512

// Count returns the number of visible keys in [start, end) at rev. The count index has that number for
// the latest revision. For an older revision, Count corrects it by the creations and deletions in the
// log, unless scanning the range seems cheaper.
func (q *Query) Count(start, end []byte, rev uint64) (uint64, error) {
	n, err := q.countLatest(start, end)
	if err != nil || rev >= q.Meta.Revision {
		return n, err
	}

	// Scanning one key costs as much as two to four log rows.
	logBudget := max(minLogBudget, 2*n)
	if q.Meta.Revision-rev > logBudget {
		return q.countByScan(start, end, rev)
	}

	systemRange := isSystemRange(start, end)
	rows := uint64(0)
	overBudget := false
	err = Changes(q.R, rev+1, q.Meta.Revision, func(l LogRow) bool {
		rows++
		if rows == probeRows { // a transaction can have many rows per revision
			overBudget = (q.Meta.Revision-rev)/(l.Revision-rev) > logBudget/rows
		}
		overBudget = overBudget || rows > logBudget
		created := l.Kind == Put && l.Prev == 0
		deleted := l.Kind == Delete
		if !created && !deleted {
			return !overBudget
		}

		inRange := bytes.Compare(l.Key, start) >= 0 && (end == nil || bytes.Compare(l.Key, end) < 0)
		if !inRange {
			return !overBudget
		}
		isHiddenSystemKey := bytes.HasPrefix(l.Key, systemPrefix) && !systemRange
		if isHiddenSystemKey || !q.canSee(l.Key) {
			return !overBudget
		}

		if created {
			n--
		} else {
			n++
		}
		return !overBudget
	})

	if err == nil && overBudget {
		return q.countByScan(start, end, rev)
	}
	return n, err
}

func (q *Query) countLatest(start, end []byte) (n uint64, err error) {
	err = q.forEachVisible(start, end, func(start, end []byte) error {
		n += q.Counts.Count(q.R, start, end)
		return nil
	})
	return n, err
}

func (q *Query) countByScan(start, end []byte, rev uint64) (n uint64, err error) {
	err = q.forEachVisible(start, end, func(start, end []byte) error {
		count, err := countAt(q.R, start, end, rev)
		n += count
		return err
	})
	return n, err
}

// liveCounts returns the count index for use in an applier.
func liveCounts(tx *state.Tx) Counter { return &tx.Index(IndexCount).(*countIndex).Counts }

// FrozenCounts returns the count index of a view.
func FrozenCounts(v *state.View) Counter { return v.Frozen(IndexCount).(*Counts) }

// ListedKeys returns the number of keys that users can list. Meta.Keys also counts those below SystemPrefix.
func ListedKeys(v *state.View, m Meta) uint64 {
	return m.Keys - FrozenCounts(v).Count(v, systemPrefix, systemEnd)
}

// FillKV converts a record to its API form in kv. The key and the value are aliased, and the actor is copied.
func FillKV(kv *api.KV, key []byte, r *Record) {
	actor := kv.Actor // a scan reuses kv, and most keys have the actor of the previous one
	if actor != string(r.Actor) {
		actor = actorName(r.Actor)
	}

	*kv = api.KV{
		Key: key, Value: r.Value, CreateRevision: r.CreateRevision, ModRevision: r.ModRevision,
		Version: r.Version, Lease: r.Lease, StoreRevision: r.StoreRevision,
		Created: r.Created, Modified: r.Modified, Actor: actor, Deleted: r.Deleted,
	}
}

// NewKV is like FillKV, but returns a new KV.
func NewKV(key []byte, r *Record) (kv api.KV) {
	FillKV(&kv, key, r)
	return kv
}

// actorName converts b to a string. It avoids an allocation for the usual actors when authentication is disabled.
func actorName(b []byte) string {
	switch string(b) {
	case "native:anonymous":
		return "native:anonymous"
	case "http:anonymous":
		return "http:anonymous"
	case "etcd:anonymous":
		return "etcd:anonymous"
	case "internal:anonymous":
		return "internal:anonymous"
	}
	return string(b)
}
