package recovery

import (
	"cmp"
	"context"
	"strings"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// warnIfSuperseded says so if newer writes may be in another cluster than that of repo.
func (t *Tool) warnIfSuperseded(ctx context.Context, repo *backuprepo.Repo) {
	switch standby, err := repo.PromotedStandby(ctx); {
	case err != nil:
		t.Warnf("cluster %s may have been replaced by its standby: %s", repo.Cluster, errs.From(err).Message)
	case standby != "":
		t.Warnf("cluster %s was replaced by its standby, whose writes are not in this backup; "+
			"`nekoq backup clusters` shows whether the new cluster has backups at this URL", repo.Cluster)
	}
	t.warnIfPending(repo)
}

func (t *Tool) warnIfPending(repo *backuprepo.Repo) {
	if len(repo.Pending) > 0 {
		t.Warnf("using cluster %s, because there is no full backup yet of %s", repo.Cluster, strings.Join(repo.Pending, ", "))
	}
}

// checkFollowable rejects a cluster that was replaced. A damaged marker shows in the status of the standby.
func (t *Tool) checkFollowable(ctx context.Context, repo *backuprepo.Repo) error {
	switch standby, err := repo.PromotedStandby(ctx); {
	case errs.Has(err, errs.Corrupt):
		return nil
	case err != nil:
		return err
	case standby != "":
		return errs.New(errs.NotFound, "cluster %s was replaced by its standby; follow the new cluster, which `nekoq backup clusters` lists if it has backups at this URL", repo.Cluster)
	}
	t.warnIfPending(repo)
	return nil
}

// markerInterval is how often a standby looks for a promotion.
const markerInterval = 5 * time.Second

// markerCheck is the last time at which a standby has looked for a promotion.
type markerCheck struct {
	at      time.Time
	verdict error
}

// checkNotReplaced returns an error once the standby's cluster was replaced, or that cannot be ruled out.
// Only the goroutine of catchUp may call it.
func (s *standby) checkNotReplaced(ctx context.Context) error {
	if time.Since(s.marker.at) < markerInterval {
		return s.marker.verdict
	}

	promoted, err := s.repo.PromotedStandby(ctx)
	if isTransient(err) {
		if s.marker.verdict != nil {
			return s.marker.verdict
		}
		return err
	}

	// The log of the cluster still tells of a marker that was deleted.
	var mode state.SiteMode
	if view := s.machine.View(); view != nil {
		mode = state.SiteOf(view).Mode
		view.Release()
	}

	s.marker = markerCheck{at: time.Now(), verdict: judgeMarker(s.snapshot(), mode, promoted, err)}
	saveErr := s.update(func(status *Standby) {
		if err == nil {
			status.Replaced = promoted != status.ID && (promoted != "" || mode == state.SiteReplaced)
		}
	})
	return cmp.Or(s.marker.verdict, saveErr)
}

// judgeMarker says what is wrong with a standby, given its mode, and the ID in the marker or why that cannot be read.
func judgeMarker(s Standby, mode state.SiteMode, promoted string, readErr error) error {
	switch {
	case readErr != nil:
		return errs.New(errs.FailedPrecond, "cluster %s may have been replaced by another standby: %s", s.Cluster, errs.From(readErr).Message)
	case promoted == s.ID:
		return errs.New(errs.FailedPrecond, "the promotion of this standby was interrupted, and stops cluster %s; run `nekoq standby promote` again", s.Cluster)
	case promoted != "", mode == state.SiteReplaced:
		return errs.New(errs.FailedPrecond, "cluster %s was replaced: another standby was promoted, and this one lacks its writes; "+
			"follow the new cluster in an empty directory", s.Cluster)
	}
	return nil
}

// predecessor describes the standby's cluster, for the promoted one to fence it.
func (s *standby) predecessor() state.Predecessor {
	p := state.Predecessor{Cluster: s.status.Cluster, Standby: s.status.ID, URL: s.status.URL}
	if keys := s.repo.Keys.Keys(); len(keys) > 0 {
		p.Key = keys[len(keys)-1].ID()
	}
	return p
}
