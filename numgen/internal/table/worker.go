package table

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/numgen/idgen"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// MaxWorkers is the count of distinct worker numbers.
const MaxWorkers = 1 << idgen.WideWorkerBits

// AcquireWorker leases a worker number in [Min, Max).
type AcquireWorker struct {
	Holder    string // the node or client that leases the number
	Ephemeral bool   // the holder's name is never reused, so no history is kept
	Min, Max  int
	NowMS     int64 // the holder's clock, Unix ms
	ReserveMS int64 // how far ahead to set the high-water time
	// DriftMS is how far ahead of its clock the holder can generate IDs. A worker number whose high-water
	// time is further ahead is exchanged for another, if possible.
	DriftMS int64
	TTL     time.Duration
}

// Fields defines the binary encoding.
func (p *AcquireWorker) Fields(c *record.Codec) {
	c.String(&p.Holder)
	c.Bool(&p.Ephemeral)
	record.Int(c, &p.Min)
	record.Int(c, &p.Max)
	c.Int(&p.NowMS)
	c.Int(&p.ReserveMS)
	c.Int(&p.DriftMS)
	record.Int(c, &p.TTL)
}

// ExtendWorker advances the high-water time. It also adds free worker numbers, if there are any, until
// the holder has Count.
type ExtendWorker struct {
	Holder          string
	Ephemeral       bool
	Numbers         []uint16
	Token           uint64
	Min, Max, Count int
	NowMS           int64
	ReserveMS       int64
	TTL             time.Duration
}

// Fields defines the binary encoding.
func (p *ExtendWorker) Fields(c *record.Codec) {
	c.String(&p.Holder)
	c.Bool(&p.Ephemeral)
	record.List(c, &p.Numbers, record.Uint)
	c.Uint(&p.Token)
	record.Int(c, &p.Min)
	record.Int(c, &p.Max)
	record.Int(c, &p.Count)
	c.Int(&p.NowMS)
	c.Int(&p.ReserveMS)
	record.Int(c, &p.TTL)
}

// ReleaseWorker releases worker numbers. LastMS is the timestamp of the last ID generated with them.
type ReleaseWorker struct {
	Numbers []uint16
	Token   uint64
	LastMS  int64
}

// Fields defines the binary encoding.
func (p *ReleaseWorker) Fields(c *record.Codec) {
	record.List(c, &p.Numbers, record.Uint)
	c.Uint(&p.Token)
	c.Int(&p.LastMS)
}

// Grant lists leased worker numbers in ascending order. Their IDs may have timestamps after Floor and up
// to High, in Unix ms.
type Grant struct {
	Numbers []uint16
	Token   uint64 // store revision of the acquisition: the fencing token
	Floor   int64
	High    int64
}

// Fields defines the binary encoding.
func (g *Grant) Fields(c *record.Codec) {
	record.List(c, &g.Numbers, record.Uint)
	c.Uint(&g.Token)
	c.Int(&g.Floor)
	c.Int(&g.High)
}

// Worker is the row of one worker number. Its high-water time is the latest timestamp that an ID with
// this number may have. The row is never deleted, because that time prevents duplicate IDs.
type Worker struct {
	Token     uint64 // 0 after a release
	Holder    string // current or last holder; "" if abandoned as too far ahead
	Ephemeral bool
	Floor     int64 // the grant allows only later timestamps, Unix ms
	High      int64 // high-water time, Unix ms
	Expires   int64 // in replicated time, Unix ms
}

// Fields defines the binary encoding.
func (w *Worker) Fields(c *record.Codec) {
	c.Uint(&w.Token)
	c.String(&w.Holder)
	c.Bool(&w.Ephemeral)
	c.Int(&w.Floor)
	c.Int(&w.High)
	c.Int(&w.Expires)
}

// Held reports whether the number has an unexpired lease.
func (w *Worker) Held(r state.Reader) bool {
	return w.Token != 0 && w.Expires > r.Time()/int64(time.Millisecond)
}

func workerKey(n int) []byte { return binary.BigEndian.AppendUint16(nil, uint16(n)) }

func putWorker(tx *state.Tx, n int, w Worker) { tx.Put(Workers, workerKey(n), record.Encode(&w)) }

// ScanWorkers calls fn for every worker number in [from, to) that was ever used, until fn returns false.
func ScanWorkers(r state.Reader, from, to int, fn func(n int, w Worker) bool) error {
	if from >= to {
		return nil
	}
	end := []byte(nil)
	if to < MaxWorkers {
		end = workerKey(to)
	}

	return statetable.Scan(r, Workers, workerKey(from), end, func(k []byte, w Worker) bool {
		return fn(int(binary.BigEndian.Uint16(k)), w)
	})
}

// workerEntry is a worker number with its row, which is zero if the number was never used.
type workerEntry struct {
	number int
	row    Worker
}

// findFreeWorker returns the lowest free number in [from, to) that was never used or whose high-water
// time has passed at now. If there is none, it returns the free number with the earliest high-water time.
func findFreeWorker(tx *state.Tx, from, to int, now int64, exclude []uint16) (best workerEntry, ok bool, err error) {
	next := from // lowest number that the scan has not seen
	err = ScanWorkers(tx, from, to, func(n int, w Worker) bool {
		if n > next {
			return false // next was never used
		}
		next = n + 1
		if w.Held(tx) || slices.Contains(exclude, uint16(n)) {
			return true
		}
		if !ok || w.High < best.row.High {
			best = workerEntry{number: n, row: w}
			ok = true
		}
		return w.High > now
	})
	if err != nil {
		return best, false, err
	}

	// Prefer an unused number to one whose high-water time is still in the future.
	if ok && best.row.High <= now {
		return best, true, nil
	}
	if next < to {
		return workerEntry{number: next}, true, nil
	}
	return best, ok, nil
}

func errWorkersExhausted(from, to int) error {
	return errs.New(errs.Exhausted, "all worker numbers from %d to %d are in use", from, to-1).With(workerRangeDetail(from, to))
}

func workerRangeDetail(from, to int) errs.Detail {
	return errs.Detail{Field: "worker", Limit: itoa(from) + " to " + itoa(to-1), Help: "GET /v1/numgen/workers lists their holders"}
}

func checkRange(from, to int, reserve int64) error {
	if from < 0 || from >= to || to > MaxWorkers {
		return errs.Invalid("max", to, "a range of worker numbers within 0 to "+itoa(MaxWorkers))
	}
	if reserve < 0 || reserve > int64(maxAheadOfCluster/time.Millisecond) {
		return errs.Invalid("reserve_ms", reserve, "0 to 24h")
	}
	return nil
}

// checkClock rejects a holder's time now, in Unix ms, if it is too far ahead of the replicated time.
func checkClock(tx *state.Tx, now int64) error {
	if ahead := now - tx.Time()/int64(time.Millisecond); ahead > int64(maxAheadOfCluster/time.Millisecond) {
		return errClockAhead(time.Duration(min(ahead, int64(time.Hour)*24*365*100/int64(time.Millisecond))) * time.Millisecond)
	}
	return nil
}

// savePrevHolderHigh records the high-water time of the holder that loses p to newHolder, so that its IDs
// still increase when it returns and gets another number.
func savePrevHolderHigh(tx *state.Tx, p workerEntry, newHolder string) {
	if p.row.Holder == "" || p.row.Ephemeral || p.row.Holder == newHolder {
		return
	}
	if high := holderHigh(tx, p.row.Holder); p.row.High > high {
		tx.Put(Holders, []byte(p.row.Holder), binary.BigEndian.AppendUint64(nil, uint64(p.row.High)))
	}
}

// holderHigh returns the time that savePrevHolderHigh recorded for holder, or 0.
func holderHigh(r state.Reader, holder string) int64 {
	if b, ok := r.Get(Holders, []byte(holder)); ok {
		return int64(binary.BigEndian.Uint64(b))
	}
	return 0
}

// applyAcquireWorker leases one worker number. A returning holder gets its previous number unless that
// was reassigned. The grant has a new token and starts after all of the holder's earlier grants.
//
// If that start is too far in the future, because the holder's clock was wrong, the holder gets a number
// with an earlier high-water time instead. Its IDs stay unique, but do not sort after all of its earlier
// IDs.
func applyAcquireWorker(tx *state.Tx, r AcquireWorker) ([]byte, error) {
	if err := checkRange(r.Min, r.Max, r.ReserveMS); err != nil {
		return nil, err
	}
	if err := checkClock(tx, r.NowMS); err != nil {
		return nil, err
	}

	// Find the numbers whose current or last holder is the requester.
	var owned []workerEntry
	if err := ScanWorkers(tx, r.Min, r.Max, func(n int, w Worker) bool {
		if w.Holder == r.Holder && w.Ephemeral == r.Ephemeral {
			owned = append(owned, workerEntry{number: n, row: w})
		}
		return true
	}); err != nil {
		return nil, err
	}

	var chosen workerEntry
	if len(owned) > 0 {
		chosen = owned[0]
	} else {
		p, err := workerClaim{holder: r.Holder, isClient: r.Ephemeral, from: r.Min, to: r.Max, now: r.NowMS}.find(tx)
		if err != nil {
			return nil, err
		}
		chosen = p
	}

	// Start after every timestamp that this holder or the number's previous holder may have used.
	restored, _, err := readRestoreRecord(tx)
	if err != nil {
		return nil, err
	}
	floor := max(holderHigh(tx, r.Holder), chosen.row.High, restored.high)
	for _, p := range owned {
		floor = max(floor, p.row.High)
	}

	if latest := r.NowMS + r.DriftMS; floor > latest {
		p, ok, err := findFreeWorker(tx, r.Min, r.Max, r.NowMS, nil)
		if err != nil {
			return nil, err
		}
		if ok && p.row.High <= latest {
			chosen = p
			floor = max(p.row.High, min(restored.high, latest))
			for i := range owned {
				owned[i].row.Holder = ""
			}
		}
	}

	// All checks have passed. Release the holder's other numbers, which keep their high-water times.
	for _, p := range owned {
		if p.number != chosen.number {
			p.row.Token = 0
			p.row.Expires = 0
			putWorker(tx, p.number, p.row)
		}
	}
	savePrevHolderHigh(tx, chosen, r.Holder)
	tx.Delete(Holders, []byte(r.Holder))
	w := Worker{
		Token: tx.Next(), Holder: r.Holder, Ephemeral: r.Ephemeral, Floor: floor,
		High: max(r.NowMS, floor) + r.ReserveMS, Expires: expiry(tx, r.TTL),
	}
	putWorker(tx, chosen.number, w)
	return record.Encode(&Grant{Numbers: []uint16{uint16(chosen.number)}, Token: w.Token, Floor: floor, High: w.High}), nil
}

func expiry(tx *state.Tx, ttl time.Duration) int64 {
	return tx.Time()/int64(time.Millisecond) + ttl.Milliseconds()
}

// heldRows returns the rows of the given numbers. It fails with StaleToken unless all of them have the given token.
func heldRows(tx *state.Tx, numbers []uint16, token uint64) ([]workerEntry, error) {
	if len(numbers) == 0 || token == 0 {
		return nil, errs.Invalid("numbers", len(numbers), "at least one worker number, and its token")
	}

	entries := make([]workerEntry, 0, len(numbers))
	for i, n := range numbers {
		if i > 0 && n <= numbers[i-1] {
			return nil, errs.Invalid("numbers", numbers, "worker numbers in ascending order")
		}

		row, ok, err := statetable.Read[Worker](tx, Workers, workerKey(int(n)))
		if err != nil {
			return nil, err
		}
		if !ok || row.Token != token {
			return nil, errs.New(errs.StaleToken, "worker %d is no longer held under token %d", n, token)
		}
		entries = append(entries, workerEntry{number: int(n), row: row})
	}
	return entries, nil
}

// ClientWithToken returns the client that holds worker numbers under token, or "". It rejects the token of
// a node. Tokens are listed, so knowing one proves nothing.
func ClientWithToken(v *state.View, token uint64) (holder string, err error) {
	if token > v.Revision() { // anybody could still get this token
		return "", errs.New(errs.StaleToken, "no worker is held under token %d", token)
	}

	var denied error
	err = ScanWorkers(v, 0, MaxWorkers, func(n int, w Worker) bool {
		if token == 0 || w.Token != token {
			return true
		}
		holder = w.Holder
		if !w.Ephemeral {
			denied = errLeasedByNode(n)
		}
		return false
	})
	return holder, cmp.Or(err, denied)
}

func errLeasedByNode(number int) error {
	return errs.New(errs.Forbidden, "worker %d is leased by a node; a client cannot extend or release it", number)
}

// wantedCount returns how many numbers the holder may have afterwards. A client gets one more at a time, because
// the search and the share see only the rows that are written.
func (p *ExtendWorker) wantedCount(tx *state.Tx) int {
	if p.Ephemeral && tx.AtLeastVersion(clusterversion.LimitShares) {
		return min(p.Count, len(p.Numbers)+1)
	}
	return p.Count
}

func applyExtendWorker(tx *state.Tx, r ExtendWorker) ([]byte, error) {
	if err := checkRange(r.Min, r.Max, r.ReserveMS); err != nil {
		return nil, err
	}
	if err := checkClock(tx, r.NowMS); err != nil {
		return nil, err
	}
	rows, err := heldRows(tx, r.Numbers, r.Token)
	if err != nil {
		return nil, err
	}

	if r.Ephemeral && !rows[0].row.Ephemeral && tx.AtLeastVersion(clusterversion.NodeWorkerIDs) {
		return nil, errLeasedByNode(rows[0].number)
	}
	holder := rows[0].row.Holder
	if r.Ephemeral && holder != r.Holder && holder != unowned(r.Holder) && tx.AtLeastVersion(clusterversion.IDLeaseOwners) {
		return nil, errs.New(errs.StaleToken, "worker %d is not held by %s; acquire a worker number", rows[0].number, r.Holder)
	}

	high := r.NowMS + r.ReserveMS
	for _, p := range rows {
		high = max(high, p.row.High)
	}

	// Add free numbers whose high-water time has passed, until the holder has Count.
	restored, _, err := readRestoreRecord(tx)
	if err != nil {
		return nil, err
	}
	var added []workerEntry
	numbers := slices.Clone(r.Numbers)
	floor := int64(0)
	for len(numbers) < r.wantedCount(tx) {
		p, err := workerClaim{holder: r.Holder, isClient: r.Ephemeral, from: r.Min, to: r.Max, now: r.NowMS, exclude: numbers}.find(tx)
		if errs.Has(err, errs.Exhausted) {
			break // the holder goes on with the numbers that it has
		}
		if err != nil {
			return nil, err
		}
		if max(p.row.High, restored.high) > r.NowMS {
			break // this number would make the holder's timestamps jump ahead
		}
		added = append(added, p)
		numbers = append(numbers, uint16(p.number))
		floor = max(floor, p.row.High)
	}

	// All checks have passed; write the changes.
	expires := expiry(tx, r.TTL)
	for _, p := range rows {
		p.row.High = high
		p.row.Expires = expires
		putWorker(tx, p.number, p.row)
	}
	for _, p := range added {
		savePrevHolderHigh(tx, p, r.Holder)
		putWorker(tx, p.number, Worker{Token: r.Token, Holder: r.Holder, Ephemeral: r.Ephemeral, Floor: p.row.High, High: high, Expires: expires})
	}

	slices.Sort(numbers)
	return record.Encode(&Grant{Numbers: numbers, Token: r.Token, Floor: floor, High: high}), nil
}

// applyReleaseWorker releases worker numbers. It lowers their high-water time to the timestamp of the
// last ID, because the holder has stopped generating IDs.
func applyReleaseWorker(tx *state.Tx, r ReleaseWorker) ([]byte, error) {
	rows, err := heldRows(tx, r.Numbers, r.Token)
	if err != nil {
		return nil, err
	}

	for _, p := range rows {
		p.row.High = min(p.row.High, max(r.LastMS, p.row.Floor))
		p.row.Token = 0
		p.row.Expires = 0
		putWorker(tx, p.number, p.row)
	}
	return nil, nil
}
