package table

import (
	"encoding/binary"
	"math/bits"
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/internal/share"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// unknownCreator holds the generators that were created before clusterversion.LimitShares.
const unknownCreator = "(not recorded)"

// createdBy returns the number of generators that a user has created.
func createdBy(r state.Reader, user string) int64 {
	if b, ok := r.Get(Creators, []byte(user)); ok {
		return int64(binary.BigEndian.Uint64(b))
	}
	return 0
}

// countCreated changes the number of generators of a user, unless the creator was not recorded.
func countCreated(tx *state.Tx, user string, change int64) {
	if user == "" {
		return
	}

	count := createdBy(tx, user) + change
	if count == 0 {
		tx.Delete(Creators, []byte(user))
		return
	}
	tx.Put(Creators, []byte(user), binary.BigEndian.AppendUint64(nil, uint64(count)))
}

// GeneratorUsage returns how many generators exist, and who has created most of them.
func GeneratorUsage(r state.Reader, limit int64) (share.Usage, error) {
	count, err := Count(r)
	if err != nil {
		return share.Usage{}, err
	}

	holdings := map[string]int64{unknownCreator: int64(count)}
	r.Scan(Creators, nil, nil, func(user, value []byte) bool {
		created := int64(binary.BigEndian.Uint64(value))
		holdings[string(user)] += created
		holdings[unknownCreator] -= created
		return true
	})
	return share.Measure(share.Limit{Max: limit, Holders: share.User}, holdings), nil
}

// CheckGeneratorLimit rejects one more generator at the limit, unless its creator is known and has few.
func CheckGeneratorLimit(r state.Reader, creator string, limit int64) error {
	count, err := Count(r)
	if err != nil || share.Fits(limit, int64(count), 1) {
		return err
	}
	if creator != "" && share.Allows(limit, int64(count), createdBy(r, creator), 1) {
		return nil
	}

	usage, err := GeneratorUsage(r, limit)
	if err != nil {
		return err
	}
	return errs.New(errs.Exhausted, "too many generators: %s; delete some, or raise numgen.max_generators", usage).
		With(errs.Detail{Field: "numgen.max_generators", Limit: itoa(limit)})
}

// A range of worker numbers cannot be exceeded, so the limit for clients is an eighth below its size. Small users
// can go beyond that limit, and the very last numbers are left to the nodes.
const (
	reservedPart = 8
	// minSharedRange is the smallest range that has numbers to spare.
	minSharedRange = 4
)

func workerLimit(size int) share.Limit {
	limit := share.Limit{Max: int64(size), Holders: share.User}
	if size >= minSharedRange {
		limit.Max -= int64(max(size/reservedPart, 1))
	}
	return limit
}

// userOf returns the user of a client's holder name.
func userOf(holder string) string {
	if _, user, isOwned := strings.Cut(holder, OwnerSeparator); isOwned {
		return user
	}
	return auth.Anonymous
}

// workerTally counts the leased numbers of a range.
type workerTally struct {
	used   int64            // by nodes and clients
	byUser map[string]int64 // by clients
}

// addRange adds the numbers in [from, to).
func (t *workerTally) addRange(r state.Reader, from, to int) error {
	if t.byUser == nil {
		t.byUser = map[string]int64{}
	}
	return ScanWorkers(r, from, to, func(_ int, w Worker) bool {
		if !w.Held(r) {
			return true
		}
		t.used++
		if w.Ephemeral {
			t.byUser[userOf(w.Holder)]++
		}
		return true
	})
}

func (t *workerTally) allows(user string, size int) bool {
	return share.Allows(workerLimit(size).Max, t.used, t.byUser[user], 1)
}

func (t *workerTally) usage(size int) share.Usage {
	usage := share.Measure(workerLimit(size), t.byUser)
	usage.Used = t.used
	return usage
}

// WorkerUsage returns how many of the numbers in [from, to) are leased, and whose clients have most of them.
func WorkerUsage(r state.Reader, from, to int) (share.Usage, error) {
	var tally workerTally
	err := tally.addRange(r, from, to)
	return tally.usage(to - from), err
}

// workerClaim asks for one more worker number in [from, to).
type workerClaim struct {
	holder   string
	isClient bool
	from, to int
	now      int64
	exclude  []uint16
}

// find returns a free number. It fails with Exhausted if there is none, or if the holder's user has had its share.
func (c workerClaim) find(tx *state.Tx) (workerEntry, error) {
	preferred := c.from
	if c.isClient && tx.AtLeastVersion(clusterversion.LimitShares) {
		var err error
		if preferred, err = c.admit(tx); err != nil {
			return workerEntry{}, err
		}
	}

	entry, ok, err := findFreeWorker(tx, preferred, c.to, c.now, c.exclude)
	if err == nil && !ok && preferred > c.from {
		entry, ok, err = findFreeWorker(tx, c.from, c.to, c.now, c.exclude)
	}
	if err == nil && !ok {
		return entry, errWorkersExhausted(c.from, c.to)
	}
	return entry, err
}

// admit checks a client's share of the range, and returns the number from which to search. Layouts with fewer worker
// bits depend on the numbers below a power of two, so the search skips each such range that the user has filled.
func (c workerClaim) admit(r state.Reader) (preferred int, err error) {
	var tally workerTally
	user := userOf(c.holder)
	preferred = c.from

	counted := c.from
	for end := 1 << bits.Len(uint(c.from)); end < c.to; end *= 2 {
		if err := tally.addRange(r, counted, end); err != nil {
			return 0, err
		}
		counted = end
		if c.from == 0 && end >= minSharedRange && !tally.allows(user, end) {
			preferred = end
		}
	}
	if err := tally.addRange(r, counted, c.to); err != nil {
		return 0, err
	}

	if size := c.to - c.from; !tally.allows(user, size) {
		return 0, errs.New(errs.Exhausted,
			"too many worker numbers from %d to %d are leased: %s, and the rest is kept for other users and the nodes; release some",
			c.from, c.to-1, tally.usage(size)).With(workerRangeDetail(c.from, c.to))
	}
	return preferred, nil
}
