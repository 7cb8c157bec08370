package upload

import (
	"context"
	"slices"
	"sync"

	"nekoq/internal/backup/backuprepo"
)

// catalog is the last listing of the store, with what this leader has uploaded since.
type catalog struct {
	mu     sync.Mutex
	known  backuprepo.Catalog
	recent backuprepo.Runs // uploaded since the last listing began
}

func (c *catalog) get() backuprepo.Catalog {
	c.mu.Lock()
	defer c.mu.Unlock()
	return backuprepo.Catalog{Bases: c.known.Bases, Runs: slices.Clone(c.known.Runs)}
}

func (c *catalog) addSegment(s backuprepo.Segment) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known.Runs, c.recent = c.known.Runs.Add(s), c.recent.Add(s)
}

func (c *catalog) setBases(bases []backuprepo.Base) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known.Bases = bases
}

// refresh lists the store again, which finds objects that were lost.
func (c *catalog) refresh(ctx context.Context, repo *backuprepo.Repo) error {
	c.mu.Lock()
	c.recent = nil
	c.mu.Unlock()
	listed, err := repo.Scan(ctx, nil)
	if err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.known = listed
	for _, run := range c.recent {
		c.known.Runs = c.known.Runs.Add(run)
	}
	return nil
}
