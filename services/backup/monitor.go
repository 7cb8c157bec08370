package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/leader"
	"nekoq/services/alerts"
	alertsapi "nekoq/services/alerts/api"
	"nekoq/services/auth"
	"nekoq/services/backup/api"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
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

// leaderWatch is what the leader knows about the backups in the directory, which another node may write.
type leaderWatch struct {
	since       time.Time
	lastSuccess *time.Time
}

// watchSuccesses maintains s.watch. It is apart from the schedule, so that it notices a backup that hangs.
func (s *Service) watchSuccesses() {
	leader.Every(s.ctx, s.Clock, pollInterval, func() {
		if !s.Replica.IsLeader() || s.mode(s.ctx) != state.SiteActive {
			s.watch.Store(nil)
			return
		}
		s.watch.CompareAndSwap(nil, &leaderWatch{since: s.Clock.Now()})

		w, cfg := *s.watch.Load(), s.cfg.Load()
		if cfg.Dir == "" || (w.lastSuccess != nil && lastDueTime(cfg, *w.lastSuccess).Equal(lastDueTime(cfg, s.Clock.Now()))) {
			return
		}
		ctx, cancel := context.WithTimeout(replica.AsNode(s.ctx, "backup"), pollInterval)
		defer cancel()
		if list, err := s.listOnBackupNode(ctx, cfg); err == nil {
			s.watch.Store(&leaderWatch{w.since, cfg.lastSuccess(list)})
		}
	})
}

// lastSuccesses returns the time of the last successful full backup to "dir" and "url", as far as they are
// configured. A time is nil if there was none, or this node does not lead.
func (s *Service) lastSuccesses(status *api.Status) map[string]*time.Time {
	times := map[string]*time.Time{}
	if status.Dir != "" {
		times["dir"] = cmp.Or(s.watch.Load(), &leaderWatch{}).lastSuccess
	}
	if status.URL != "" {
		times["url"] = status.LastFull
	}
	return times
}

const (
	// maxLag is the lag of the continuous backup that needs attention.
	maxLag = time.Minute
	// maxDuration is how long after its due time a backup may be missing, unless the period is shorter.
	maxDuration = time.Hour
)

// Rules returns the console rule that reports backups that are missing, failing or behind.
func (s *Service) Rules() []console.Rule {
	return []console.Rule{{Code: "backup_failed", Judge: func(ctx context.Context) []console.Notice {
		return slices.Concat(s.dirNotices(ctx), s.progressNotices(ctx), s.predecessorNotices(), s.uncheckedNotices(ctx))
	}}}
}

func (s *Service) dirNotices(ctx context.Context) []console.Notice {
	f, cfg := s.lastFailure(), s.cfg.Load()
	hasNone := cfg.Dir == "" && cfg.URL == "" && !cfg.External
	if s.Expected && hasNone && s.mode(ctx) != state.SiteHeld {
		return []console.Notice{{
			Code: "no_backup", Severity: console.Warn, Subject: "backups", Link: clusterPage,
			Text:   "The cluster takes no backups while node " + s.Replica.NodeID() + " leads, which has neither backup.url nor backup.dir",
			Remedy: "Set backup.url on every node. If you take backups by other means, set backup.external",
		}}
	}
	if f == nil {
		return nil
	}

	remedy := fmt.Sprintf("Check that %s (backup.dir) exists and that its disk has free space", cfg.Dir)
	if api.IsIncomplete(f.err) {
		remedy = "Bring back what it lacks, choose a node that runs all services with backup.node, or set backup.allow_incomplete"
	}
	return []console.Notice{{
		Code: "backup_failed", Severity: console.Bad, Subject: s.Replica.NodeID(), Since: f.since.Truncate(time.Second), Link: clusterPage,
		Text:   "The backup on node " + s.Replica.NodeID() + " failed: " + errs.From(f.err).Message,
		Remedy: fmt.Sprintf("The backup is retried every %s. %s", retryAfter, remedy),
	}}
}

// progressNotices reports uploads that fail or lag, and periods without a full backup.
func (s *Service) progressNotices(ctx context.Context) (all []console.Notice) {
	status, every, now := s.localStatus(ctx), s.cfg.Load().Every, s.Clock.Now()
	all = uploadNotices(status, s.Replica.IsLeader(), now)

	w := s.watch.Load()
	if w == nil || !s.Replica.IsLeader() {
		return all
	}
	for target, last := range s.lastSuccesses(status) {
		if since := *cmp.Or(last, &w.since); now.Sub(since) > every+min(every, maxDuration) {
			all = append(all, console.Notice{
				Code: "backup_overdue", Severity: console.Bad, Subject: "backup." + target, Link: clusterPage,
				Since:  since.Add(every).UTC().Truncate(time.Second),
				Text:   fmt.Sprintf("No full backup to backup.%s has succeeded since %s", target, since.UTC().Format(time.RFC3339)),
				Remedy: "Check the store, and the log of the node that writes the backups: the leader, or backup.node",
			})
		}
	}
	return all
}

// Conditions returns the conditions that alert rules can watch.
func (s *Service) Conditions() []alerts.Condition {
	needs := func(*alertsapi.Rule) []auth.Demand { return api.List.Needs(&api.ListRequest{}) }
	return []alerts.Condition{{On: alertsapi.BackupFailed, Needs: needs, Measure: s.measure}}
}

// measure evaluates the backup alert. A loss lasts for days, so it has a target of its own and hides no new failure.
func (s *Service) measure(ctx context.Context, _ *alertsapi.Rule) (alerts.Reading, error) {
	var current []console.Notice
	loss := alerts.Measurement{Target: "lost backups"}
	for _, n := range s.progressNotices(ctx) {
		if n.Code == "backup_lost" {
			loss.Holds = true
			loss.Text = n.Text
		} else {
			current = append(current, n)
		}
	}

	reading := alerts.Reading{Targets: []alerts.Measurement{s.measureProgress(ctx, current)}, Complete: true}
	if status := s.localStatus(ctx); status.URL != "" && status.CheckedAt == nil && !loss.Holds {
		reading.Complete = false // a loss may still show
	}
	if loss.Holds {
		reading.Targets = append(reading.Targets, loss)
	}
	return reading, nil
}

// measureProgress queries the node that writes the scheduled backups. Only a current backup resolves the alert,
// because a node that has just restarted or taken over knows of no failure yet.
func (s *Service) measureProgress(ctx context.Context, notices []console.Notice) alerts.Measurement {
	cfg := s.cfg.Load()
	m := alerts.Measurement{Target: "backups", Text: "The last backup succeeded"}
	if cfg.URL != "" && (cfg.Dir == "" || len(notices) > 0) {
		last := s.localStatus(ctx).LastFull
		m.Holds, m.Unknown = len(notices) > 0, len(notices) == 0 && (last == nil || last.Before(lastDueTime(cfg, s.Clock.Now())))
		if m.Holds {
			m.Text = notices[0].Text
		}
		return m
	}

	switch list, err := s.listOnBackupNode(ctx, cfg); {
	case err != nil:
		m.Holds, m.Text = true, "The backups cannot be listed: "+errs.From(err).Message
	case list.Dir == "":
		m.Holds, m.Text = true, "Node "+list.Node+" writes no backups, because backup.dir is not set"
	case list.Error != "":
		m.Holds, m.Text = true, "The backup failed on node "+list.Node+": "+list.Error
	case len(notices) > 0:
		m.Holds, m.Text = true, notices[0].Text
	default:
		m.Unknown = len(list.Files) == 0 || !cfg.accepts(&list.Files[0]) || list.Files[0].Manifest.Taken.Before(lastDueTime(cfg, s.Clock.Now()))
	}
	return m
}

// listOnBackupNode lists the backups on the node that backup.node names, or else on this node.
func (s *Service) listOnBackupNode(ctx context.Context, cfg *Config) (*api.Backups, error) {
	req := &api.ListRequest{OnNode: operation.OnNode{Node: cfg.Node}}
	if req.Node == "" || req.Node == s.Replica.NodeID() {
		return s.List(ctx, req)
	}
	return operation.CallNode(ctx, s.Nodes, req.Node, &api.List, req)
}

var (
	failedMetric = prometheus.NewDesc("nekoq_backup_failed", "1 while this node reports backup_failed: a step of its backups has failed, or the last one is incomplete.", nil, nil)

	lagMetric = prometheus.NewDesc("nekoq_backup_lag_seconds",
		"How long the continuous backup has been behind, or its slowest event log. Absent unless this node uploads it.", nil, nil)
	checkedMetric = prometheus.NewDesc("nekoq_backup_checked_timestamp_seconds",
		"On the leader: every object of the restorable periods was in the store at this time or later.", nil, nil)
	successMetric = prometheus.NewDesc("nekoq_backup_last_success_timestamp_seconds",
		"On the leader: time of the last full backup to dir or url, and the last moment that the log restores; 0 for none.", []string{"target"}, nil)
)

// Collector returns the metrics of the backups.
func (s *Service) Collector() prometheus.Collector { return collector{s} }

type collector struct{ *Service }

func (collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{failedMetric, lagMetric, checkedMetric, successMetric} {
		out <- d
	}
}

func (c collector) Collect(out chan<- prometheus.Metric) {
	status, failed := c.localStatus(context.Background()), 0.0
	if c.lastFailure() != nil || len(urgentFailures(status)) > 0 {
		failed = 1
	}
	out <- prometheus.MustNewConstMetric(failedMetric, prometheus.GaugeValue, failed)

	lag := status.Lag
	if status.EventLogs != nil {
		lag = max(lag, status.EventLogs.Lag)
	}
	// Without a log to restore, a zero would say that the backup is current.
	hasLog := status.Continuous && len(status.Periods) > 0
	if hasLog || lag > 0 {
		out <- prometheus.MustNewConstMetric(lagMetric, prometheus.GaugeValue, time.Duration(lag).Seconds())
	}

	if status.CheckedAt != nil {
		out <- prometheus.MustNewConstMetric(checkedMetric, prometheus.GaugeValue, float64(status.CheckedAt.Unix()))
	}

	times := c.lastSuccesses(status)
	if hasLog {
		times["log"] = &status.Periods[len(status.Periods)-1].To
	}
	for target, last := range times {
		out <- prometheus.MustNewConstMetric(successMetric, prometheus.GaugeValue, float64(cmp.Or(last, new(time.Unix(0, 0))).Unix()), target)
	}
}
