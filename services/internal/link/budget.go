package link

import (
	"log/slog"
	"sync"
	"time"

	"nekoq/internal/wake"
)

// Budget is a limited resource that Shares draw from, such as the memory for requests in progress. Each
// share has a small reserved part, and the rest is first come, first served. A share that exhausts the
// common part therefore cannot starve the others.
type Budget struct {
	// Log gets the names of evicted and of large holders. It may be replaced before the first use.
	Log             *slog.Logger
	total, reserved int64

	mu         sync.Mutex
	commonFree int64          // negative while holders have overdrawn the budget
	freed      wake.Broadcast // notified when units are returned

	holders                                map[*Holder]struct{} // those that have memory and an Owner
	owed                                   int64                // by evicted holders
	searchedInVain, waitedInVain, reported time.Time
}

// maxShares is the number of shares for which a Budget reserves a part. Together these parts are a
// quarter of the total.
const maxShares = 9

// NewBudget returns a budget of the given size.
func NewBudget(total int64) *Budget {
	reserved := total / (4 * maxShares)
	return &Budget{
		Log: slog.New(slog.DiscardHandler), total: total, reserved: reserved,
		commonFree: total - maxShares*reserved, holders: map[*Holder]struct{}{},
	}
}

// overdraft returns how much holders have beyond the common part. The caller holds b.mu.
func (b *Budget) overdraft() int64 { return max(-b.commonFree, 0) }

// Share returns a new share of the budget.
func (b *Budget) Share() *Share { return &Share{budget: b} }

// Share is one listener's use of a Budget. A nil Share is unlimited.
type Share struct {
	// Name is the listener's name in the log. It may be set before the first use.
	Name   string
	budget *Budget
	used   int64 // guarded by budget.mu
}

// Take acquires n units, or returns false if they are not available.
func (s *Share) Take(n int64) bool {
	if s == nil {
		return true
	}
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()

	if n > s.freeLocked() {
		return false
	}
	s.addLocked(n)
	return true
}

// freeLocked returns how many units the share can take.
func (s *Share) freeLocked() int64 {
	return max(s.budget.reserved-s.used, 0) + max(s.budget.commonFree, 0)
}

// addLocked changes what the share holds, whatever is free.
func (s *Share) addLocked(n int64) {
	fromCommon := max(s.used+n-s.budget.reserved, 0) - max(s.used-s.budget.reserved, 0)
	s.budget.commonFree -= fromCommon
	s.used += n

	if n < 0 {
		s.budget.freed.Notify()
	}
}

// Used returns the number of units that the share holds.
func (s *Share) Used() int64 {
	if s == nil {
		return 0
	}
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()
	return s.used
}

// Return releases n units.
func (s *Share) Return(n int64) {
	if s == nil {
		return
	}
	b := s.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	s.addLocked(-n)
}

// Reservation is the memory that one connection has reserved from a Share. Up to UnreservedBytes are not counted,
// and larger amounts are rounded up to reservationStep, so small requests never touch the budget. The Reservation's
// owner must synchronize access.
type Reservation struct {
	Holder
	held   int64
	closed bool
}

const (
	// UnreservedBytes is the size up to which a Reservation takes nothing from its Share.
	UnreservedBytes = 8 << 10
	reservationStep = 16 << 10
)

// SetOrRetry is like Set, but may wait for stalled clients to be evicted; see Holder.Retry.
func (l *Reservation) SetOrRetry(n int64) bool {
	return l.Set(n) || l.Retry(func() bool { return l.Set(n) })
}

// Set changes the reservation to a total of n bytes. If the share cannot provide them, it returns false
// and changes nothing. Shrinking always succeeds.
func (l *Reservation) Set(n int64) bool {
	need := int64(0)
	if n > UnreservedBytes && !l.closed {
		need = (n + reservationStep - 1) / reservationStep * reservationStep
	}
	switch {
	case need > l.held:
		if !l.Take(need - l.held) {
			return false
		}
	case need < l.held:
		l.Return(l.held - need)
	}
	l.held = need
	return true
}

// Close releases the reservation. Later calls of Set succeed, and are not counted.
func (l *Reservation) Close() {
	l.closed = true
	l.Set(0)
}
