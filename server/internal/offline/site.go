package offline

import (
	"context"
	"fmt"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/objectstore"
	"nekoq/internal/backup/site"
	"nekoq/services/errs"
	"nekoq/services/peer"
	"nekoq/services/state"
)

// markerTimeout is how long a store that does not respond can delay a recovery.
const markerTimeout = 5 * time.Second

// siteStatus says whether another site may serve in the place of the node's cluster. A recovered cluster has a new
// ID, so no marker stops it later.
type siteStatus struct {
	cluster string
	mode    state.SiteMode

	uploads      bool  // the cluster has backups at a URL, and so may have a standby
	marked       bool  // the marker of a promotion exists
	storeErr     error // why that is unknown
	sawPromotion bool  // the node remembers the marker
}

// checkSite reads the mode of a state, and looks for the marker of its cluster.
func (n *Node) checkSite(ctx context.Context, m *state.Machine) (s siteStatus, err error) {
	view := m.View()
	defer view.Release()
	if s.cluster, _, err = peer.MembersIn(view); err != nil {
		return s, err
	}
	replicated := state.SiteOf(view)
	s.mode = replicated.Mode

	var seenAt time.Time
	promotion, _ := site.LoadPromotion(n.dir.Path) // a damaged record stops nothing, as in a running node
	if promotion.AppliesTo(s.cluster, replicated) {
		s.sawPromotion = true
		seenAt = promotion.SeenAt
	}

	s.uploads = n.cfg.Backup.URL != "" && s.cluster != "" && s.mode != state.SiteHeld
	if s.uploads {
		s.marked, s.storeErr = awaitMarker(ctx, n.cfg.Backup.URL, s.cluster, seenAt)
	}
	return s, nil
}

// awaitMarker is findMarker with a time limit, which a file system would not heed.
func awaitMarker(ctx context.Context, url, cluster string, seenAt time.Time) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, markerTimeout)
	defer cancel()

	type result struct {
		marked bool
		err    error
	}
	done := make(chan result, 1)
	go func() {
		marked, err := findMarker(ctx, url, cluster, seenAt)
		done <- result{marked, err}
	}()

	select {
	case r := <-done:
		return r.marked, r.err
	case <-ctx.Done():
		return false, errs.New(errs.Unavailable, "the store does not respond")
	}
}

// findMarker looks for the marker. seenAt is when the node has seen it, or zero.
func findMarker(ctx context.Context, url, cluster string, seenAt time.Time) (bool, error) {
	store, err := objectstore.Open(url, nil)
	if err != nil {
		return false, err
	}
	defer store.Close()

	repo := &backuprepo.Repo{Store: store, Cluster: cluster}
	if marked, err := repo.MarkerExists(ctx); marked || err != nil {
		return marked, err
	}
	return false, repo.CheckPresentAt(ctx, seenAt)
}

// isReplaced reports whether a standby was promoted. Only the store can show that a marker was deleted.
func (s siteStatus) isReplaced() bool {
	if s.marked || s.mode == state.SiteReplaced {
		return true
	}
	hasReadStore := s.uploads && s.storeErr == nil
	return s.sawPromotion && !hasReadStore
}

// refusal says why the node must not be recovered, or returns "".
func (s siteStatus) refusal() string {
	switch {
	case s.isReplaced():
		return fmt.Sprintf("cluster %s was replaced by its standby, so both sites would serve after a recovery; use the new site. "+
			"For a copy of the old data, run `nekoq restore` or `nekoq backup extract` with --cluster %[1]s. "+
			`To return to this site, see docs/reference/recovery.md#abandon-a-promotion`, s.cluster)
	case s.mode.CheckWritable() != nil:
		return fmt.Sprintf("cluster %s has stopped for a handover, so both sites could serve after a recovery; promote its standby. "+
			"To stay at this site, make sure that nobody does, and run `nekoq restore --keep-ca` with --cluster %[1]s into an empty directory", s.cluster)
	}
	return ""
}

// warnings returns what the operator must know before a recovery that is not refused.
func (s siteStatus) warnings() (all []string) {
	if s.storeErr != nil {
		all = append(all, "it is unknown whether a standby was promoted; if so, both sites serve after the recovery: "+errs.From(s.storeErr).Message)
	}
	if s.uploads {
		all = append(all, "a standby of cluster "+s.cluster+" does not follow the recovered cluster, and its promotion does not stop it; "+
			"follow the new ID with --cluster in an empty directory")
	}
	if s.mode == state.SiteHeld {
		all = append(all, "the cluster is held, and stays so until `nekoq cluster resume`")
	}
	return all
}
