package upload

import (
	"context"
	"slices"
	"sync"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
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
	c.known.Runs = c.known.Runs.Add(s)
	c.recent = c.recent.Add(s)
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

// describe fills in what can be restored.
func (c *catalog) describe(s *api.Status) {
	known := c.get()
	s.Periods = known.Periods()
	s.Gap = len(known.Bases) > 0 && known.HasGap()
	for _, b := range known.Bases {
		if !b.Incomplete {
			s.LastFull = &b.Time
		}
	}
}

// hasLoss reports whether a listing lacks a known full backup, or a known part of the log. It has listed the log
// only from an index on.
func hasLoss(known, listed backuprepo.Catalog, from uint64) bool {
	for _, b := range known.Bases {
		if !slices.Contains(listed.Bases, b) {
			return true
		}
	}
	for _, run := range known.Runs {
		if run.Last >= from && !listed.Runs.Cover(max(run.First, from), run.Last) {
			return true
		}
	}
	return false
}
