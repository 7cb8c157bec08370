package server

import (
	"context"
	"net"
	"strconv"

	"nekoq/configs"
	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/naming"
	names "nekoq/naming/api"
	"nekoq/scheduling"
	jobs "nekoq/scheduling/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/state"
	"nekoq/warehouse/areas"
)

var schedulingService = service{
	name: "scheduling", toggle: "scheduling", needs: []string{compLease, compSystem},
	register: func(reg *state.Registry, shared parts) {
		scheduling.Register(reg, find[*areas.Registered](shared), find[*leasetable.Owners](shared))
	},
	start: func(_ context.Context, a *App) (running, error) {
		s, err := scheduling.New(scheduling.Deps{
			Replica: a.replica, Events: a.hub, Leases: a.leases, Folder: a.dataDir, Disk: a.disk, Nodes: nodes{a}, Members: a.memberIDs, Outside: scheduling.Outside{Publish: a.publishForJobs, Resolve: a.resolveForJobs, Hosts: hostsForJobs{a}},
			AreaExists: areas.Exists, Auth: a.auth, Owners: a.owners(), Keys: a.keys, Outgoing: a.outgoing, Clock: a.clock, Logger: a.log, Metrics: a.tele.Registry,
		}, a.cfg.Scheduling)
		if err != nil {
			return running{}, err
		}
		a.access.UseOwner("scheduling", "run", func(run string) (auth.Resource, bool) {
			area, job, ok := s.JobOf(context.Background(), run)
			return jobs.JobResource(area, job), ok
		})
		return running{
			instance: s, reload: func(c *configs.Config) { s.SetConfig(c.Scheduling) }, operations: s.Operations(), drain: s.Drain,
			finders: s.Finders(), subjects: s.Subjects(), rules: s.Rules(), reseal: s.Reseal,
		}, nil
	},
}

func (a *App) memberIDs() (ids []string) {
	for _, m := range a.system.Cluster.Members() {
		ids = append(ids, m.ID)
	}
	return ids
}

// publishForJobs publishes what jobs and their alarms say.
func (a *App) publishForJobs(ctx context.Context, m *scheduling.Message) error {
	s := Find[*mq.Service](a)
	if s == nil {
		return errs.New(errs.ServiceOff, "service mq is disabled on this node (services.mq)")
	}
	message := api.NewMessage{Key: m.Key, ID: m.ID, Content: api.ContentOf(m.Content)}
	for name, value := range m.Headers {
		message.Headers = append(message.Headers, api.Header{Name: name, Value: value})
	}
	_, err := s.Publish(ctx, &api.PublishRequest{Topic: m.Topic, Messages: []api.NewMessage{message}})
	return err
}

// resolveForJobs gives the addresses of the healthy instances of a service.
func (a *App) resolveForJobs(ctx context.Context, area, service string) (addresses []string, err error) {
	s := Find[*naming.Service](a)
	if s == nil {
		return nil, errs.New(errs.ServiceOff, "service naming is disabled on this node (services.naming)")
	}
	found, err := s.Query(ctx, &names.QueryRequest{Service: service, Filter: names.Filter{Area: area, Healthy: true}})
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
