package quota

import "context"

// Reserve waits for n bytes. An owner that holds nothing gets them even from a full pool, so blocked owners
// cannot stop it. A pool serves either Reserve or Run.
func (p *Pool) Reserve(ctx context.Context, owner string, n int) (*Claim, error) {
	c := &Claim{pool: p, owner: owner, overdraft: true}
	for freed := c.resize(n); freed != nil; freed = c.resize(n) {
		select {
		case <-freed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return c, nil
}

// Shrink returns what the claim holds beyond n bytes.
func (c *Claim) Shrink(n int) { c.resize(min(c.held, n)) }

// Busy reports whether more than a third of the pool is in use, and the owner has other claims.
func (c *Claim) Busy() bool {
	p := c.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.used > p.size/3 && p.byOwner[c.owner] > c.held
}
