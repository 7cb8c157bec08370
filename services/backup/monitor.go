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
		return slices.Concat(s.dirNotices(), s.progressNotices(ctx), s.predecessorNotices(), s.uncheckedNotices(ctx))
	}}}
}

func (s *Service) dirNotices() []console.Notice {
	f, cfg := s.lastFailure(), s.cfg.Load()
	if s.Expected && cfg.Dir == "" && cfg.URL == "" && !cfg.External {
		return []console.Notice{{
			Code: "no_backup", Severity: console.Warn, Subject: "backups", Link: "/portal/cluster",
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
		Code: "backup_failed", Severity: console.Bad, Subject: s.Replica.NodeID(), Since: f.since.Truncate(time.Second), Link: "/portal/cluster",
		Text:   "The backup on node " + s.Replica.NodeID() + " failed: " + errs.From(f.err).Message,
		Remedy: fmt.Sprintf("The backup is retried every %s. %s", retryAfter, remedy),
	}}
}

// progressNotices reports uploads that fail or lag, and periods without a full backup.
func (s *Service) progressNotices(ctx context.Context) (all []console.Notice) {
	status, every, now := s.localStatus(ctx), s.cfg.Load().Every, s.Clock.Now()
	add := func(n console.Notice) {
		all = append(all, console.Notice{
			Code: n.Code, Severity: console.Bad, Subject: cmp.Or(n.Subject, "backup.url"), Text: n.Text, Since: n.Since.UTC().Truncate(time.Second),
			Remedy: cmp.Or(n.Remedy, "Check the store's address, credentials and free space. Uploads resume automatically"), Link: "/portal/cluster",
		})
	}

	if err := s.uploadFailure(); err != nil {
		add(console.Notice{Code: "backup_failed", Text: "The backup on node " + status.Node + " failed: " + errs.From(err).Message})
	}
	if lag := time.Duration(status.Lag); lag > maxLag && (s.Replica.IsLeader() || status.Error != "") {
		text := fmt.Sprintf("The continuous backup is %s behind: %s", lag.Round(time.Second), cmp.Or(status.Error, "the store is too slow"))
		add(console.Notice{Code: "backup_lagging", Since: now.Add(-lag), Text: text})
	}
	if s.uploader != nil && s.uploader.LostObjects() {
		add(console.Notice{
			Code: "backup_lost", Text: "Node " + status.Node + " has found that uploaded backups have disappeared from the store",
			Remedy: "Check that all nodes have the same store mounted, and that nothing else deletes its objects. This notice ends after an hour",
		})
	}
	if status.Gap {
		add(console.Notice{
			Code: "backup_gap", Text: "The cluster has a gap in its continuous backup, so its newest writes cannot be restored",
			Remedy: "Wait for the full backup that closes the gap",
		})
	}

	w := s.watch.Load()
	if w == nil || !s.Replica.IsLeader() {
		return all
	}
	for target, last := range s.lastSuccesses(status) {
		if since := *cmp.Or(last, &w.since); now.Sub(since) > every+min(every, maxDuration) {
			add(console.Notice{
				Code: "backup_overdue", Subject: "backup." + target, Since: since.Add(every),
				Text:   fmt.Sprintf("No full backup to backup.%s has succeeded since %s", target, since.UTC().Format(time.RFC3339)),
				Remedy: "Check the store, and the log of the node that writes the backups: the leader, or backup.node",
			})
		}
	}
	return all
}

func (s *Service) uploadFailure() error {
	if s.uploader == nil {
		return nil
	}
	return s.uploader.Failure()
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
	notices := s.progressNotices(ctx)
	if cfg.URL != "" && (cfg.Dir == "" || len(notices) > 0) {
		last := s.localStatus(ctx).LastFull
		m.Holds, m.Unknown = len(notices) > 0, len(notices) == 0 && (last == nil || last.Before(lastDueTime(cfg, s.Clock.Now())))
		if m.Holds {
			m.Text = notices[0].Text
		}
		return alerts.Reading{Targets: []alerts.Measurement{m}, Complete: true}, nil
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

var (
	failedMetric = prometheus.NewDesc("nekoq_backup_failed", "1 if this node's last full backup failed or is incomplete.", nil, nil)
	lagMetric    = prometheus.NewDesc("nekoq_backup_lag_seconds", "How long the continuous backup has been behind.", nil, nil)

	successMetric = prometheus.NewDesc("nekoq_backup_last_success_timestamp_seconds",
		"On the leader: time of the last full backup to dir or url, and the last moment that the log restores; 0 for none.", []string{"target"}, nil)
)

// Collector returns the metrics of the backups.
func (s *Service) Collector() prometheus.Collector { return collector{s} }

type collector struct{ *Service }

func (collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{failedMetric, lagMetric, successMetric} {
		out <- d
	}
}

func (c collector) Collect(out chan<- prometheus.Metric) {
	status, failed := c.localStatus(context.Background()), 0.0
	if c.lastFailure() != nil || c.uploadFailure() != nil {
		failed = 1
	}
	out <- prometheus.MustNewConstMetric(failedMetric, prometheus.GaugeValue, failed)
	out <- prometheus.MustNewConstMetric(lagMetric, prometheus.GaugeValue, time.Duration(status.Lag).Seconds())

	times := c.lastSuccesses(status)
	if n := len(status.Periods); n > 0 && status.Continuous {
		times["log"] = &status.Periods[n-1].To
	}
	for target, last := range times {
		out <- prometheus.MustNewConstMetric(successMetric, prometheus.GaugeValue, float64(cmp.Or(last, new(time.Unix(0, 0))).Unix()), target)
	}
}
