package link

import (
	"sync"

	"nekoq/internal/wake"
)

// Budget is a limited resource that Shares draw from, such as the memory for requests in progress. Each
// share has a small reserved part, and the rest is first come, first served. A share that exhausts the
// common part therefore cannot starve the others.
type Budget struct {
	reserved int64

	mu         sync.Mutex
	commonFree int64
	freed      wake.Broadcast // notified by Return
}

// maxShares is the number of shares for which a Budget reserves a part. Together these parts are a
// quarter of the total.
const maxShares = 9

// NewBudget returns a budget of the given size.
func NewBudget(total int64) *Budget {
	reserved := total / (4 * maxShares)
	return &Budget{reserved: reserved, commonFree: total - maxShares*reserved}
}

// Share returns a new share of the budget.
func (b *Budget) Share() *Share { return &Share{budget: b} }

// Share is one listener's use of a Budget. A nil Share is unlimited.
type Share struct {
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
	return s.takeLocked(n)
}

func (s *Share) takeLocked(n int64) bool {
	fromCommon := max(s.used+n-s.budget.reserved, 0) - max(s.used-s.budget.reserved, 0)
	if fromCommon > s.budget.commonFree {
		return false
	}
	s.budget.commonFree -= fromCommon
	s.used += n
	return true
}

// TakeOrWait acquires n units and returns nil. If they are not available, it returns a channel that is
// closed when the caller should retry.
func (s *Share) TakeOrWait(n int64) <-chan struct{} {
	if s == nil {
		return nil
	}
	b := s.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if s.takeLocked(n) {
		return nil
	}
	return b.freed.Next()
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
	s.takeLocked(-n)
	b.freed.Notify()
}

// Reservation is the memory that one connection has reserved from a Share. Up to unreservedBytes are not counted,
// and larger amounts are rounded up to reservationStep, so small requests never touch the budget. The Reservation's
// owner must synchronize access.
type Reservation struct {
	Share *Share
	held  int64
}

const (
	unreservedBytes = 8 << 10
	reservationStep = 16 << 10
)

// Set changes the reservation to a total of n bytes. If the share cannot provide them, it returns false
// and changes nothing. Shrinking always succeeds.
func (l *Reservation) Set(n int64) bool {
	need := int64(0)
	if n > unreservedBytes {
		need = (n + reservationStep - 1) / reservationStep * reservationStep
	}
	switch {
	case need > l.held:
		if !l.Share.Take(need - l.held) {
			return false
		}
	case need < l.held:
		l.Share.Return(l.held - need)
	}
	l.held = need
	return true
}
