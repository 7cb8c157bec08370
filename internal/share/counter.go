package share

import "sync"

// Counter counts the live things of each holder on one node. The zero value is ready for concurrent use.
type Counter struct {
	mu       sync.Mutex
	used     int64
	holdings map[string]int64
}

// Acquire adds an amount to what the holder has, if the rule allows it. Release must follow a success.
func (c *Counter) Acquire(limit int64, holder string, amount int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if !Fits(limit, c.used, amount) && !Allows(limit, c.used, c.holdings[holder], amount) {
		return false
	}
	c.add(holder, amount)
	return true
}

// Add adds an amount whatever the limit, for something that exists already.
func (c *Counter) Add(holder string, amount int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.add(holder, amount)
}

// Release takes back an amount.
func (c *Counter) Release(holder string, amount int64) { c.Add(holder, -amount) }

func (c *Counter) add(holder string, amount int64) {
	if c.holdings == nil {
		c.holdings = map[string]int64{}
	}

	c.used += amount
	if held := c.holdings[holder] + amount; held == 0 {
		delete(c.holdings, holder)
	} else {
		c.holdings[holder] = held
	}
}

// Used returns what all holders have together.
func (c *Counter) Used() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.used
}

// Held returns what one holder has.
func (c *Counter) Held(holder string) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.holdings[holder]
}

// Usage returns the current usage. It visits every holder.
func (c *Counter) Usage(limit Limit) Usage {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Measure(limit, c.holdings)
}
