package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/services/alerts"
	alertsapi "nekoq/services/alerts/api"
	"nekoq/services/auth"
	"nekoq/services/backup/api"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// failure records why, and since when, backups to the backup directory have failed or been incomplete.
// It is never modified, so it can be read without the lock.
type failure struct {
	err   error
	since time.Time
}

func (s *Service) recordOutcome(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil:
		s.failed = nil
	case s.failed == nil:
		s.failed = &failure{err, s.Clock.Now().UTC()}
	default:
		s.failed = &failure{err, s.failed.since}
	}
}

func (s *Service) lastFailure() *failure {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failed
}

// Rules returns the console rule that reports a failed backup.
func (s *Service) Rules() []console.Rule {
	return []console.Rule{{Code: "backup_failed", Judge: func(context.Context) []console.Notice {
		f := s.lastFailure()
		if f == nil {
			return nil
		}

		remedy := fmt.Sprintf("Check that %s (backup.dir) exists and that its disk has free space", s.cfg.Load().Dir)
		if api.IsIncomplete(f.err) {
			remedy = "Bring back what it lacks, choose a node that runs all services with backup.node, or set backup.allow_incomplete"
		}
		return []console.Notice{{
			Code: "backup_failed", Severity: console.Bad, Subject: s.Replica.NodeID(), Since: f.since.Truncate(time.Second), Link: "/portal/cluster",
			Text:   "The backup on node " + s.Replica.NodeID() + " failed: " + errs.From(f.err).Message,
			Remedy: fmt.Sprintf("The backup is retried every %s. %s", retryAfter, remedy),
		}}
	}}}
}

// Conditions returns the conditions that alert rules can watch.
func (s *Service) Conditions() []alerts.Condition {
	needs := func(*alertsapi.Rule) []auth.Demand { return api.List.Needs(&api.ListRequest{}) }
	return []alerts.Condition{{On: alertsapi.BackupFailed, Needs: needs, Measure: s.measure}}
}

// measure evaluates the backup alert by querying the node that writes the scheduled backups. Only a
// current backup resolves the alert, because a node that has just restarted or taken over knows of no
// failure yet.
func (s *Service) measure(ctx context.Context, _ *alertsapi.Rule) (alerts.Reading, error) {
	cfg := s.cfg.Load()
	m := alerts.Measurement{Target: "backups", Text: "The last backup succeeded"}

	switch list, err := s.listOnBackupNode(ctx, cfg); {
	case err != nil:
		m.Holds, m.Text = true, "The backups cannot be listed: "+errs.From(err).Message
	case list.Dir == "":
		m.Holds, m.Text = true, "Node "+list.Node+" writes no backups, because backup.dir is not set"
	case list.Error != "":
		m.Holds, m.Text = true, "The backup failed on node "+list.Node+": "+list.Error
	default:
		m.Unknown = len(list.Files) == 0 || !cfg.accepts(&list.Files[0]) || list.Files[0].Manifest.Taken.Before(lastDueTime(cfg, s.Clock.Now()))
	}
	return alerts.Reading{Targets: []alerts.Measurement{m}, Complete: true}, nil
}

// listOnBackupNode lists the backups on the node that backup.node names, or else on this node.
func (s *Service) listOnBackupNode(ctx context.Context, cfg *Config) (*api.Backups, error) {
	req := &api.ListRequest{OnNode: operation.OnNode{Node: cfg.Node}}
	if req.Node == "" || req.Node == s.Replica.NodeID() {
		return s.List(ctx, req)
	}
	return operation.CallNode(ctx, s.Nodes, req.Node, &api.List, req)
}

// Collector returns the nekoq_backup_failed gauge.
func (s *Service) Collector() prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "nekoq_backup_failed", Help: "1 if this node's last backup to backup.dir failed or is incomplete.",
	}, func() float64 {
		if s.lastFailure() == nil {
			return 0
		}
		return 1
	})
}
