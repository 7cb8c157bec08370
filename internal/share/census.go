package share

import (
	"sync"
	"time"
)

// censusLifetime is how long a count of the holders is reused.
const censusLifetime = 5 * time.Second

// Count returns what each holder has. The Census keeps the map.
type Count func() map[string]int64

// Census applies the rule to stored things, whose total is known cheaply, but whose holders must be counted.
// It counts them only near the limit, and reuses the count for a few seconds. The zero value is ready for
// concurrent use.
type Census struct {
	mu        sync.Mutex
	holdings  map[string]int64
	countedAt time.Time
}

// Admit reports whether the holder may add an amount to a total of used. If not, it returns the usage for the error.
func (c *Census) Admit(limit Limit, used int64, holder string, amount int64, count Count) (Usage, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if !Fits(limit.Max, used, amount) {
		c.refresh(count)
		if !Allows(limit.Max, used, c.holdings[holder], amount) {
			return c.usage(limit, used), false
		}
	}

	// A holder that grows must not pass for a small one until the next count.
	if c.isFresh() && amount > 0 {
		c.holdings[holder] += amount
	}
	return Usage{}, true
}

// Usage returns the usage, given the total. It names holders only if the limit is nearly reached.
func (c *Census) Usage(limit Limit, used int64, count Count) Usage {
	if !NearlyReached(limit.Max, used) {
		return Usage{Limit: limit, Used: used}
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	c.refresh(count)
	return c.usage(limit, used)
}

func (c *Census) usage(limit Limit, used int64) Usage {
	usage := Measure(limit, c.holdings)
	usage.Used = used
	return usage
}

func (c *Census) isFresh() bool { return c.holdings != nil && time.Since(c.countedAt) < censusLifetime }

func (c *Census) refresh(count Count) {
	if c.isFresh() {
		return
	}

	c.holdings = count()
	if c.holdings == nil {
		c.holdings = map[string]int64{}
	}
	c.countedAt = time.Now()
}
