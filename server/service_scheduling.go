package server

import (
	"context"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/configs"
	"nekoq/internal/backup/site"
	"nekoq/internal/sleep"
	"nekoq/mq"
	mqapi "nekoq/mq/api"
	"nekoq/naming"
	namingapi "nekoq/naming/api"
	"nekoq/scheduling"
	jobs "nekoq/scheduling/api"
	"nekoq/scheduling/rest"
	"nekoq/server/internal/hostjobs"
	"nekoq/services/alerts"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/reseal"
	"nekoq/services/state"
	"nekoq/warehouse/areas"
)

var schedulingService = service{
	name: "scheduling", toggle: "scheduling", needs: []string{compLease, compSystem},
	register: func(reg *state.Registry, shared byType) {
		scheduling.Register(reg, mustGet[*areas.Registered](shared), mustGet[*leasetable.Owners](shared))
	},
	start: func(_ context.Context, n *node) (running, error) {
		w := schedulingWiring{n}
		hostRunner := hostjobs.Runner{Service: hostsWiring{n}.service, Replica: n.replica}
		s, err := scheduling.New(scheduling.Deps{
			Replica: n.replica, Events: n.hub, Leases: n.leases, Folder: n.dir.Path, Disk: n.disk, Nodes: n.cluster, Members: n.cluster.memberIDs,
			IsUnreachable: func(node string) bool { return n.raft != nil && n.raft.IsUnreachable(node) },
			Outside:       scheduling.Outside{Publish: w.publish, DropsMessages: topicsForAlerts{n}.dropsMessages, Resolve: w.resolve, Hosts: hostRunner},
			AreaExists:    areas.Exists, Auth: n.auth, Owners: n.owners, Keys: n.keys, Outgoing: n.outgoing, Clock: n.clock,
			Levels: func(area string) []string { return areas.Present(n.replica).Levels(area) },
			Email:  n.email, Silences: alerts.JobSilences, Logger: n.log, Metrics: n.metrics, Paused: w.takesNoRuns(),
		}, n.cfg.Scheduling)
		if err != nil {
			return running{}, err
		}

		n.access.UseOwner("scheduling", "run", func(run string) (auth.Resource, bool) {
			area, job, ok := s.JobOf(context.Background(), run)
			return jobs.JobResource(area, job), ok
		})
		return running{
			instance: s, reload: func(c *configs.Config) { s.SetConfig(c.Scheduling) }, operations: s.Operations(), drain: s.Drain,
			searchFinders: s.Finders(), watchSubjects: s.Subjects(), attentionRules: s.Rules(), forms: rest.Forms(),
			reseal: []reseal.Source{s.Reseal}, onMaintenance: w.pauseRuns(s),
			ownWork: []ownWork{{stopTaking: s.StopTakingRuns, await: s.AwaitRuns, limit: finishLimit{timeout: 5 * time.Second}}},
		}, nil
	},
}

type schedulingWiring struct{ *node }

func (w schedulingWiring) takesNoRuns() bool {
	return w.cluster.isReplica(w.cfg.Node.ID) || !site.IsActive(w.site.Mode())
}

// pauseRuns keeps runs away from this node while takesNoRuns holds, and during the maintenance that the
// returned function is told of.
func (w schedulingWiring) pauseRuns(s *scheduling.Service) (onMaintenance func(bool)) {
	var mu sync.Mutex
	var inMaintenance atomic.Bool
	update := func() {
		mu.Lock()
		defer mu.Unlock()
		s.Rest(inMaintenance.Load() || w.takesNoRuns())
	}

	w.site.OnChange(func(_, _ state.SiteMode) { update() })
	update()
	w.background.run(func(ctx context.Context) {
		for w.cluster.isReplica(w.cfg.Node.ID) {
			if !sleep.On(ctx, w.clock, time.Second) {
				return
			}
		}
		update()
	})
	return func(on bool) {
		inMaintenance.Store(on)
		update()
	}
}

// publish publishes the message of a job or an alert to a topic.
func (w schedulingWiring) publish(ctx context.Context, m *scheduling.Message) error {
	s := instance[*mq.Service](w.node)
	if s == nil {
		return errs.New(errs.ServiceOff, "service mq is disabled on this node (services.mq)")
	}
	message := mqapi.NewMessage{Key: m.Key, ID: m.ID, Content: mqapi.ContentOf(m.Content)}
	for name, value := range m.Headers {
		message.Headers = append(message.Headers, mqapi.Header{Name: name, Value: value})
	}
	_, err := s.Publish(ctx, &mqapi.PublishRequest{Topic: m.Topic, Messages: []mqapi.NewMessage{message}})
	return err
}

// resolve returns the addresses of the healthy instances of a service.
func (w schedulingWiring) resolve(ctx context.Context, area, service string) (addresses []string, err error) {
	s := instance[*naming.Service](w.node)
	if s == nil {
		return nil, errs.New(errs.ServiceOff, "service naming is disabled on this node (services.naming)")
	}
	found, err := s.Query(ctx, &namingapi.QueryRequest{Service: service, Filter: namingapi.Filter{Area: area, Healthy: true}})
	if err != nil {
		return nil, err
	}
	for i := range found.Instances {
		if i := &found.Instances[i]; len(i.Addresses) > 0 && i.Port > 0 {
			addresses = append(addresses, net.JoinHostPort(i.Addresses[0], strconv.Itoa(i.Port)))
		}
	}
	return addresses, nil
}
