// Package apps is the server side of apps: it stores their releases, rolls them out, tells each
// host what to run, and gives a host access to what its own apps need.
//
// A rollout lives in the replicated state. The leader reads it, asks the pure function decide for
// the next step and proposes that, so a new leader continues where the old one stopped.
package apps

import (
	"context"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/agents"
	"nekoq/hosts/internal/platform"
	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// ConfigValue is the value of a configuration item.
type ConfigValue struct {
	Bytes    []byte
	Revision uint64
	Hash     string // changes with the value, and reveals nothing of a secret
	Secret   bool
}

// Outside is what apps need of other services. Every field is required.
type Outside struct {
	Keys *seal.Keyring
	// LookupConfig returns the value of an item in an area. It asks allow for each permission that reading it takes.
	LookupConfig func(ctx context.Context, view *state.View, area, group, key string, allow func(auth.Demand) error) (ConfigValue, error)
	// The topics of changes to the configuration and to the tree of areas.
	ConfigTopic, AreaTopic watch.Topic
	// IssueToken returns an access token with which an app calls a service, or "" while authentication is disabled.
	IssueToken func(ctx context.Context, app, service string) (token string, life time.Duration, err error)
}

// Streams are the streams of the agents that are connected to this node.
type Streams interface {
	AddFeed(open func() agents.Feed)
	Send(host string, a *api.Assignment) bool
	Wake(host string) // "" is all hosts
}

// Service serves apps on one node. It is safe for concurrent use.
type Service struct {
	platform.Deps
	outside Outside
	streams Streams

	queries    sync.Map // the log queries that wait for an agent's reply, by ID
	departures departures
	confirming trackerCache
	alerts     alertCache
	rollouts   *prometheus.CounterVec
}

// New returns the service. It must be called before the replica starts.
func New(d platform.Deps, outside Outside, streams Streams) *Service {
	s := &Service{Deps: d, outside: outside, streams: streams}
	s.registerMetrics()
	streams.AddFeed(func() agents.Feed { return (&feed{service: s}).fill })
	d.Replica.OnLeader("app rollouts", s.lead)
	return s
}

// Run updates the connected hosts when an area is moved, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	changes := watch.Follow(s.Events, watch.Filter{Topic: s.outside.AreaTopic}, 1)
	defer changes.Close()
	for {
		if _, _, err := changes.Next(ctx); err != nil {
			return
		}
		s.streams.Wake("")
	}
}

// Operations returns the operations on apps.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{
		api.ApplyApp.Do(s.Apply), api.ListApps.Do(s.List), api.GetApp.Do(s.Get), api.WatchApp.Open(s.Watch), api.ListReleases.Do(s.Releases),
		api.PromoteApp.Do(s.Promote), api.RollBackApp.Do(s.RollBack), api.RestartApp.Do(s.Restart), api.StopApp.Do(s.Stop),
		api.DeleteApp.Do(s.Delete), api.GetAppLogs.Do(s.Logs),
		api.ReportInstances.Do(s.Report), api.ReportLog.Do(s.ReportLog), api.GetAppToken.Do(s.Token),
		api.ConfirmStep.Do(s.ConfirmStep), api.ReportHook.Do(s.ReportHook),
	}
}
