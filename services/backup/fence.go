package backup

import (
	"context"
	"fmt"
	"time"

	"nekoq/internal/backup/fence"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// FencePredecessors enables the fencing of the clusters that this one has replaced. Call it before the replica starts.
func (s *Service) FencePredecessors(keys *seal.Keyring) {
	s.fence = fence.New(fence.Deps{
		Replica:   s.Replica,
		Keys:      keys,
		URL:       s.cfg.Load().URL,
		IsRetired: func(cluster string) bool { return s.cfg.Load().isRetired(cluster) },
		Clock:     s.Clock,
		Logger:    s.Logger,
	})
}

// knowsOfPromotion reports whether the cluster is replaced, as far as its nodes know without the store.
func (s *Service) knowsOfPromotion(ctx context.Context, mode state.SiteMode) (bool, error) {
	if mode == state.SiteReplaced {
		return true, nil
	}
	if s.FirstPromotionSeen != nil { // also without backup.url
		seenAt, err := s.FirstPromotionSeen(ctx)
		return !seenAt.IsZero(), err
	}
	return s.uploader != nil && s.uploader.SawPromotion(), nil
}

// predecessorNotices reports replaced clusters that may serve beside this one, or whose other standby may.
func (s *Service) predecessorNotices() (all []console.Notice) {
	if s.fence == nil {
		return nil
	}

	for _, p := range s.fence.Problems() {
		if p.Err != nil {
			all = append(all, console.Notice{
				Code: "old_site_not_fenced", Severity: console.Bad, Subject: p.Cluster, Since: p.Since.UTC().Truncate(time.Second), Link: "/portal/cluster",
				Text: fmt.Sprintf("The replaced cluster %s cannot be told to stop, so it serves if it returns: %s", p.Cluster, errs.From(p.Err).Message),
				Remedy: "Keep its nodes stopped, and let every node of this cluster reach its store. " +
					"If the old site is gone for good, add its ID to backup.retired_clusters",
			})
		}
		if p.Rival {
			all = append(all, console.Notice{
				Code: "promoted_twice", Severity: console.Bad, Subject: p.Cluster, Link: "/portal/cluster",
				Text:   fmt.Sprintf("Another standby of cluster %s was promoted too, so two sites may take writes", p.Cluster),
				Remedy: "Choose one of the two new clusters, and stop the other. This notice ends two minutes later",
			})
		}
	}
	return all
}

// uncheckedNotices reports a node that serves, although it would not notice the promotion of a standby.
func (s *Service) uncheckedNotices(ctx context.Context) []console.Notice {
	if s.uploader == nil || s.mode(ctx) != state.SiteActive {
		return nil
	}
	since, err := s.uploader.Unchecked()
	if err == nil {
		return nil
	}

	node := s.Replica.NodeID()
	return []console.Notice{{
		Code: "promotion_unchecked", Severity: console.Warn, Subject: node, Since: since.UTC().Truncate(time.Second), Link: "/portal/cluster",
		Text:   fmt.Sprintf("Node %s serves, but cannot check whether a standby was promoted: %s", node, errs.From(err).Message),
		Remedy: "If a standby was promoted, stop this cluster. Otherwise check that the node reaches backup.url",
	}}
}
