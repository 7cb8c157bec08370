package server

import (
	"context"
	"net"

	"nekoq/hosts"
	"nekoq/hosts/api"
	"nekoq/hosts/rest"
	"nekoq/hosts/uplink"
	"nekoq/naming"
	"nekoq/server/internal/endpoints"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/reseal"
	"nekoq/services/state"
	"nekoq/services/watch"
	"nekoq/warehouse/areas"
	"nekoq/warehouse/config"
	configapi "nekoq/warehouse/config/api"
)

var hostsService = service{
	name: "hosts", toggle: "hosts", needs: []string{compSystem},
	register: func(reg *state.Registry, shared byType) { hosts.Register(reg, mustGet[*areas.Registered](shared)) },
	start:    startHosts,
}

func startHosts(_ context.Context, n *node) (running, error) {
	w := hostsWiring{n}
	resolver := &endpoints.Resolver{
		Config: &n.cfg, Addr: n.clientPort.Addr, Peers: n.peers, TLS: n.certs.TLS, Auth: n.auth, InProcess: n.deps.InProcess,
	}
	s, err := hosts.New(hosts.Deps{
		Platform: hosts.Platform{
			Replica: n.replica, Events: n.hub, Nodes: n.cluster, Areas: func() hosts.Areas { return areas.Present(n.replica) },
			Auth: n.auth, Owners: n.owners, Dir: hosts.Dir(n.dir.Path), Disk: n.disk, Clock: n.clock, Logger: n.log, Metrics: n.metrics,
			IsReadReplica: n.cluster.isReplica,
		},
		Apps: hosts.AppDeps{
			Keys: n.keys, IssueToken: n.access.IssueAppToken,
			LookupConfig: w.lookupConfig, ConfigTopic: watch.TopicConfig, AreaTopic: areas.Topic,
		},
		Room:       n.disk.Check,
		Deregister: w.deregister,
		Endpoints:  resolver.ForToken,
		Disconnect: func(matches func(auth.Principal) bool) { n.clientPort.Reconnect(matches) },
	}, n.cfg.Hosts)
	if err != nil {
		return running{}, err
	}

	link := uplink.New(uplink.Deps{
		Deps: s.Platform(), Commands: s, Keys: n.keys, Version: version,
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return n.outgoing.Dial(ctx, "tcp", address)
		},
	})

	n.access.UseHosts(s)
	operations := append(s.Operations(), api.GetEndpoints.Do(resolver.Get))
	return running{
		instance: s, operations: append(operations, link.Operations()...), forms: rest.Forms(), drain: s.Drain,
		searchFinders: s.Finders(), attentionRules: s.Rules(), alertConditions: s.Conditions(),
		watchSubjects: s.Subjects(), reseal: []reseal.Source{s.Reseal, link.Reseal},
	}, nil
}

type hostsWiring struct{ *node }

// service returns the hosts service, or an error if it is disabled or has not started.
func (w hostsWiring) service() (*hosts.Service, error) {
	if off := w.disabledBy("hosts"); off != "" {
		return nil, errs.New(errs.ServiceOff, "service hosts is disabled on this node (%s)", off)
	}
	if s := instance[*hosts.Service](w.node); s != nil {
		return s, nil
	}
	return nil, errs.New(errs.Unavailable, "the node is starting")
}

func (w hostsWiring) authenticate(ctx context.Context, key api.HostKey, addr string) (auth.Principal, error) {
	s, err := w.service()
	if err != nil {
		return auth.Principal{}, err
	}
	return s.Authenticate(ctx, key, addr)
}

// lookupConfig reads a configuration item for an app.
func (w hostsWiring) lookupConfig(
	ctx context.Context, view *state.View, area, group, key string, allow func(auth.Demand) error,
) (hosts.ConfigValue, error) {
	s := instance[*config.Service](w.node)
	if s == nil {
		return hosts.ConfigValue{}, errs.New(errs.ServiceOff, "env: ${%s/%s} needs the service warehouse, "+
			"which is disabled on this node (services.warehouse)", group, key)
	}
	v, err := s.Lookup(ctx, view, configapi.Address{Area: area, Group: group, Key: key}, allow)
	if err != nil {
		return hosts.ConfigValue{}, err
	}
	return hosts.ConfigValue{Bytes: v.Bytes, Revision: v.Revision, Hash: v.Hash, Secret: v.Secret}, nil
}

// deregister takes a removed host out of discovery.
func (w hostsWiring) deregister(ctx context.Context, host string) {
	if s := instance[*naming.Service](w.node); s != nil {
		s.DeregisterHost(ctx, host)
	}
}
