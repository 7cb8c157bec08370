package link

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"nekoq/internal/bytesize"
	"nekoq/services/errs"
)

// When a budget of memory runs out, it takes from the clients that have stopped sending or reading. Size alone
// would not find them: hundreds of them can each hold less than a healthy client needs. So holders are ranked by
// their cost, which is their size times the time for which they have waited. Among those that stalled together,
// the largest goes first. A client that keeps up is never evicted, however much it holds.

const (
	// searchPause is the time between two searches while no holder has stalled.
	searchPause = 10 * time.Millisecond
	// reportPause is the time between two warnings that memory was refused.
	reportPause = 10 * time.Second
	// reportedHolders is the number of holders that such a warning names.
	reportedHolders = 3
)

// ErrEvicted ends a connection or request whose memory others need.
var ErrEvicted = errs.New(errs.TooManyRequests,
	"the client held memory for over %s without progress, and the node has run out of it (doors.memory_bytes)", StallTime).
	With(errs.Detail{Field: "doors.memory_bytes"})

// candidate is a holder that has stalled.
type candidate struct {
	*Holder
	cost float64
}

func (h *Holder) cost(now int64) float64 { return float64(h.size()) * h.waited(now).Seconds() }

// evictFor evicts holders until they owe the bytes, and reports whether they do. It takes only from those
// that cost more than h. The caller holds b.mu.
func (b *Budget) evictFor(h *Holder, bytes int64) bool {
	if b.owed >= bytes {
		return true
	}

	ownCost := h.cost(Nano())
	for _, victim := range b.stalled() {
		if b.owed >= bytes || victim.cost <= ownCost {
			break
		}

		// What another listener holds of its reserved part is of no use to this one.
		isUseful := victim.Share == h.Share || victim.Share.used > b.reserved
		if isUseful && victim.Holder != h {
			b.evict(victim.Holder)
		}
	}
	return b.owed >= bytes
}

// EvictResponses evicts stalled holders of responses until they amount to the bytes, and reports whether they do.
func (b *Budget) EvictResponses(bytes int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()

	for _, victim := range b.stalled() {
		if victim.IsResponse && bytes > 0 {
			bytes -= victim.size()
			b.evict(victim.Holder)
		}
	}
	return bytes <= 0
}

// stalled returns the holders that may be evicted, the costliest first. The caller holds b.mu.
func (b *Budget) stalled() (all []candidate) {
	if time.Since(b.searchedInVain) < searchPause {
		return nil
	}

	now := Nano()
	for h := range b.holders {
		if h.waited(now) >= StallTime && !h.IsEvicted() {
			all = append(all, candidate{h, h.cost(now)})
		}
	}
	if len(all) == 0 {
		b.searchedInVain = time.Now()
	}

	slices.SortFunc(all, func(x, y candidate) int { return cmp.Compare(y.cost, x.cost) })
	return all
}

// evict makes a holder return its memory. The caller holds b.mu, and may hold locks that the owner needs.
func (b *Budget) evict(h *Holder) {
	h.evicted.Store(true)
	h.owed = h.size()
	b.owed += h.owed

	owner := h.Owner
	details := []any{"door", h.Share.Name, "bytes", h.size(), "stalled_for", h.waited(Nano()).Round(time.Millisecond)}
	go func() {
		b.Log.Warn("ending a client that holds memory without progress, because others need it (doors.memory_bytes)",
			append(details, "client", owner.ClientName())...)
		owner.Evict(ErrEvicted)
	}()
}

// reportRefusal logs the largest holders, at most once in reportPause. The caller holds b.mu.
func (b *Budget) reportRefusal() {
	if time.Since(b.reported) < reportPause {
		return
	}
	b.reported = time.Now()

	type holding struct {
		owner Owner
		door  string
		size  int64
	}
	var largest []holding
	bySize := slices.SortedFunc(maps.Keys(b.holders), func(x, y *Holder) int { return cmp.Compare(y.size(), x.size()) })
	for _, h := range bySize[:min(len(bySize), reportedHolders)] {
		largest = append(largest, holding{h.Owner, h.Share.Name, h.size()})
	}

	go func() {
		var names []string
		for _, h := range largest {
			names = append(names, h.door+" client "+h.owner.ClientName()+" has "+bytesize.Format(h.size))
		}
		b.Log.Warn("the memory for incomplete requests and unread responses is used up",
			"holders", len(bySize), "largest", strings.Join(names, ", "), "help", "stop those clients, or raise doors.memory_bytes")
	}()
}
