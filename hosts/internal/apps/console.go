package apps

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// The codes of alerts.
const (
	alertCrashLoop       = "app_crash_loop"
	alertRolloutFailed   = "app_rollout_failed"
	alertRollbackFailing = "app_rollback_failing"
	alertHostBehind      = "app_host_behind"
	alertConfigBlocked   = "app_config_blocked"
)

// failureAlertFor is how long a failed rollout raises an alert if an earlier release runs, unless the app is changed before.
const failureAlertFor = 24 * time.Hour

// alertCache caches what is wrong with apps, because rules are asked often.
type alertCache struct {
	blocked sync.Map // on the leader: why an app cannot follow its configuration, by app

	mu          sync.Mutex
	written     uint64          // state of the tables that notices were made from
	permissions <-chan struct{} // replaced when the permissions of owners change
	notices     []console.Notice
}

// Rules returns the alerts about apps.
func (s *Service) Rules() []console.Rule {
	rules := []console.Rule{{Code: alertConfigBlocked, Judge: s.blockedNotices}}
	for _, code := range []string{alertCrashLoop, alertRolloutFailed, alertRollbackFailing, alertHostBehind, owner.Code} {
		rules = append(rules, console.Rule{Code: code, Judge: func(ctx context.Context) []console.Notice {
			return slices.DeleteFunc(s.notices(ctx), func(n console.Notice) bool {
				runsEarlierRelease := n.Code == alertRolloutFailed && n.Severity == console.Warn
				return n.Code != code || (runsEarlierRelease && s.Clock.Now().Sub(n.Since).Abs() > failureAlertFor)
			})
		}})
	}
	return rules
}

func notice(code, app, predicate, remedy string) console.Notice {
	return console.Notice{
		Code: code, Source: appSource(app),
		Severity: console.Bad,
		Subject:  "app " + app,
		Text:     "App " + app + " " + predicate,
		Remedy:   remedy,
		Link:     console.Link("hosts/apps", app),
	}
}

func appSource(key string) auth.Resource {
	return auth.Resource{Service: "hosts", Kind: "app", Name: key}
}

func (s *Service) blockedNotices(context.Context) (notices []console.Notice) {
	for app, reason := range s.alerts.blocked.Range {
		n := notice(alertConfigBlocked, app.(string), "keeps its old configuration: "+reason.(string),
			"Fix the configuration item, or apply the app again")
		n.Severity = console.Warn
		notices = append(notices, n)
	}
	return notices
}

// notices returns the alerts that follow from the state. If that cannot be read, the last ones stay.
func (s *Service) notices(ctx context.Context) []console.Notice {
	s.alerts.mu.Lock()
	defer s.alerts.mu.Unlock()

	permissions := s.Owners.Changed()
	if written, _ := s.Replica.Written(table.Apps, table.AppInstances, table.Hosts); written != s.alerts.written ||
		permissions != s.alerts.permissions {
		_ = s.Read(ctx, replica.Stale, func(view *state.View) error {
			notices, err := s.findNotices(view)
			if err == nil {
				s.alerts.written, s.alerts.permissions, s.alerts.notices = written, permissions, notices
			}
			return err
		})
	}
	return slices.Clone(s.alerts.notices)
}

func (s *Service) findNotices(view *state.View) (notices []console.Notice, err error) {
	crashing, err := table.ReportingHosts(view, func(report *table.Instance) bool { return crashLoop(report) != "" })
	if err != nil {
		return nil, err
	}

	err = table.ScanApps(view, "", "", func(app *table.App) (bool, error) {
		if r := app.Rollout; r != nil && r.Stuck != "" {
			text := fmt.Sprintf("is failing to roll back to release %d, and keeps trying: %s", r.Release, r.Stuck)
			notices = append(notices, notice(alertRollbackFailing, app.Key, text,
				"Read the app's logs; then fix the host, apply a new release or roll back to another one"))
		}
		if app.Failure != "" {
			notices = append(notices, failureNotice(app))
		}
		if app.Held {
			notices = append(notices, behindNotice(view, app)...)
		}

		a := s.viewOf(view, app)
		release, err := a.defining()
		if err != nil {
			return false, err
		}
		if err := a.checkBlocked(release); err != nil && stateOf(app) != api.AppStopped {
			n := owner.Notice("app "+app.Key, console.Link("hosts/apps", app.Key), err).About(appSource(app.Key))
			if strings.HasPrefix(release.Reason, reasonIncomplete) {
				n.Remedy = "Supply what it lacks, and apply it again"
			}
			notices = append(notices, n)
		}

		online := slices.DeleteFunc(crashing[app.Key], func(host *table.Host) bool { return !host.Online })
		instances, err := a.instances(online)
		instances = slices.DeleteFunc(instances, func(i instance) bool { return crashLoop(i.report) == "" })
		if len(instances) > 0 {
			text := "is in a crash loop"
			if len(instances) > 1 {
				text += fmt.Sprintf(" on %d hosts", len(instances))
			}
			text += ". On " + instances[0].host.Name + " " + crashLoop(instances[0].report)
			notices = append(notices, notice(alertCrashLoop, app.Key, text, "Read the app's logs, and fix the cause or roll back"))
		}
		return true, err
	})
	return notices, err
}

// behindNotice names the first host that has failed to catch up, if there is one.
func behindNotice(view *state.View, app *table.App) (notices []console.Notice) {
	_ = table.ScanPins(view, app.Key, func(host string, pin *table.Pin) { // a damaged row fails every other use of its app
		if pin.Held && pin.Failure != "" && notices == nil {
			n := notice(alertHostBehind, app.Key, "is not up to date. Host "+host+" "+keptMessage(pin), "Fix the cause, and restart the app to try again")
			n.Severity = console.Warn
			notices = append(notices, n)
		}
	})
	return notices
}

func failureNotice(app *table.App) console.Notice {
	n := notice(alertRolloutFailed, app.Key, "has no running release: "+app.Failure,
		"Read the app's logs, fix the cause and apply it again")
	n.Since = app.FailedAt
	if app.Current != 0 && !app.Stopped {
		n.Severity, n.Text = console.Warn, fmt.Sprintf("App %s stays on release %d: %s", app.Key, app.Current, app.Failure)
	}
	return n
}

// Subjects adds apps to the stream of changes: "apps" for all, "apps:AREA/NAME" for one.
func (s *Service) Subjects() []console.Subject {
	return []console.Subject{{
		Kind: "apps",
		Needs: func(name string) []auth.Demand {
			return []auth.Demand{{Action: auth.Read, Resource: appSource(name)}}
		},
		Events: func(name string) (console.Events, error) {
			if ref := parseRef(name); name != "" && (ref.Area == "" || checkRef(&ref) != nil) {
				return console.Events{}, errs.Invalid("of", "apps:"+name, "apps, or apps:AREA/NAME")
			}
			return console.Events{
				Filter: watch.Filter{Topic: table.TopicApps, Start: []byte(name)},
				Change: func(e *watch.Event) (console.NamedChange, bool) {
					return console.NamedChange{Name: string(e.Key), Deleted: e.Data.(table.AppEvent).Deleted}, true
				},
			}, nil
		},
	}}
}

func parseRef(key string) (ref api.AppRef) {
	ref.Area, ref.Name, _ = strings.Cut(key, "/")
	return ref
}

// Finders adds apps to the search, by name.
func (s *Service) Finders() []console.Finder {
	return []console.Finder{{Kind: "apps", Find: func(ctx context.Context, q *console.Query) error {
		return s.Read(ctx, replica.Stale, func(view *state.View) error {
			return table.ScanApps(view, "", "", func(app *table.App) (bool, error) {
				if !q.Go([]byte(app.Key)) {
					return false, nil
				}
				if ref, rank := refOf(app), q.Match(app.Name()); rank != console.None {
					q.Found(console.Found{
						Name:  ref.Name,
						Where: ref.Area,
						Rank:  rank,
						Link:  console.Link("hosts/apps", app.Key),
						Needs: api.GetApp.Needs(&ref),
					})
				}
				return true, nil
			})
		})
	}}}
}

func (s *Service) registerMetrics() {
	s.rollouts = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "nekoq_app_rollouts_total", Help: "Releases, rollbacks and restarts of apps that this node decided as leader, by outcome.",
	}, []string{"outcome"})
	for _, outcome := range []string{"completed", "failed"} {
		s.rollouts.WithLabelValues(outcome) // starts at 0, so that increase() sees the first one
	}

	apps := prometheus.NewDesc("nekoq_apps", "Apps by state.", []string{"state"}, nil)
	s.Metrics.MustRegister(s.rollouts, &appsCollector{s, apps})
}

type appsCollector struct {
	service *Service
	desc    *prometheus.Desc
}

func (c *appsCollector) Describe(out chan<- *prometheus.Desc) { out <- c.desc }

func (c *appsCollector) Collect(out chan<- prometheus.Metric) {
	counts := map[string]float64{
		api.AppRollingOut: 0, api.AppAwaitingPromotion: 0, api.AppRollingBack: 0, api.AppRunning: 0, api.AppFailed: 0, api.AppStopped: 0,
	}
	err := c.service.Read(context.Background(), replica.Stale, func(view *state.View) error {
		return table.ScanApps(view, "", "", func(app *table.App) (bool, error) {
			counts[stateOf(app)]++
			return true, nil
		})
	})
	if err != nil {
		return
	}

	for appState, count := range counts {
		out <- prometheus.MustNewConstMetric(c.desc, prometheus.GaugeValue, count, appState)
	}
}
