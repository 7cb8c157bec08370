package site

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"nekoq/services/datafile"
	"nekoq/services/state"
)

// promotionFile is in the data directory of a node that has seen the marker of a promotion.
const promotionFile = "promotion.json"

// Promotion is a node's record that the standby of its cluster was promoted. Unlike the replicated mode, it needs
// no quorum.
type Promotion struct {
	Cluster string    `json:"cluster_id"` // "" for a LocalSwitch
	Since   int64     `json:"since"`      // that of the state.Site at the time
	SeenAt  time.Time `json:"seen_at"`
}

// LoadPromotion returns the record of a data directory, or nil. An error means that it cannot be used.
func LoadPromotion(dir string) (*Promotion, error) {
	p := &Promotion{}
	switch err := datafile.LoadJSON(filepath.Join(dir, promotionFile), p); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return p, nil
}

// AppliesTo reports whether the record is of a cluster, and that has not begun to serve again since. Only undoing
// the handover or the promotion does that. p may be nil.
func (p *Promotion) AppliesTo(cluster string, site state.Site) bool {
	if p == nil || p.Cluster != cluster {
		return false
	}
	wasUndone := IsServing(site.Mode) && site.Since > p.Since
	return !wasUndone
}

// Fence records that the standby was promoted. The node then acts as in state.SiteReplaced while the replicated
// mode serves, also after a restart. It is idempotent, and repeats a write that has failed.
func (g *Guard) Fence() {
	g.mu.Lock()
	defer g.mu.Unlock()
	site, ok := g.replicatedSite()
	if !ok {
		return
	}

	if cluster := g.deps.ClusterID(); !g.promotion.AppliesTo(cluster, site) {
		g.promotion = &Promotion{Cluster: cluster, Since: site.Since, SeenAt: g.deps.Clock.Now().UTC()}
		g.isSaved = false
	}
	g.refreshLocked() // first, because the disk may be slow
	if g.isSaved || g.promotion == nil {
		return
	}

	err := datafile.SaveJSON(filepath.Join(g.deps.DataDir, promotionFile), g.promotion)
	if err != nil {
		g.deps.Log.Warn("this node cannot record that its standby was promoted, so it may serve after a restart without the store", "error", err)
	}
	g.isSaved = err == nil
}

// PromotionSeenAt returns since when Fence is in effect, or the zero time.
func (g *Guard) PromotionSeenAt() time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.refreshLocked()
	if g.promotion == nil {
		return time.Time{}
	}
	return g.promotion.SeenAt
}

// ForgetPromotion ends Fence, because the promotion was abandoned.
func (g *Guard) ForgetPromotion() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.dropPromotion()
	g.refreshLocked()
}

// loadPromotion restores Fence after a restart. A damaged file stops nothing, like a damaged marker.
func (g *Guard) loadPromotion() {
	p, err := LoadPromotion(g.deps.DataDir)
	if err != nil {
		g.deps.Log.Warn("the record of a promotion is ignored, so only the store can tell whether the standby was promoted", "error", err)
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	g.promotion = p
	g.isSaved = true
}

// dropPromotion removes the record. A file that remains is dropped again after a restart. The caller holds mu.
func (g *Guard) dropPromotion() {
	g.promotion = nil

	err := os.Remove(filepath.Join(g.deps.DataDir, promotionFile))
	if err == nil {
		err = datafile.SyncDir(g.deps.DataDir)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		g.deps.Log.Warn("the record of a promotion cannot be removed", "error", err)
	}
}
