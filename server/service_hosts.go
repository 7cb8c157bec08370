package server

import (
	"context"
	"net"

	"nekoq/hosts"
	"nekoq/hosts/api"
	"nekoq/hosts/rest"
	"nekoq/hosts/uplink"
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
	register: func(reg *state.Registry, shared parts) { hosts.Register(reg, find[*areas.Registered](shared)) },
	start:    startHosts,
}

func startHosts(_ context.Context, a *App) (running, error) {
	s, err := hosts.New(hosts.Deps{
		Platform: hosts.Platform{
			Replica: a.replica, Events: a.hub, Nodes: nodes{a}, Areas: func() hosts.Areas { return areas.Present(a.replica) },
			Auth: a.auth, Owners: a.owners(), Dir: hosts.Dir(a.dataDir), Disk: a.disk, Clock: a.clock, Logger: a.log, Metrics: a.tele.Registry,
		},
		Apps: hosts.AppDeps{
			Keys: a.keys, IssueToken: a.access.IssueAppToken,
			LookupConfig: a.lookupConfig, ConfigTopic: watch.TopicConfig, AreaTopic: areas.Topic,
		},
		Room:       a.disk.Check,
		Deregister: a.deregisterHost,
		Endpoints:  a.agentEndpoints,
		Disconnect: func(matches func(auth.Principal) bool) { a.native.server.Reconnect(matches) },
	}, a.cfg.Hosts)
	if err != nil {
		return running{}, err
	}

	link := uplink.New(uplink.Deps{
		Deps: s.Platform(), Commands: s, Keys: a.keys, Version: version,
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return a.outgoing.Dial(ctx, "tcp", address)
		},
	})

	a.access.UseHosts(s)
	operations := append(s.Operations(), api.GetEndpoints.Do(a.getAgentEndpoints))
	return running{
		instance: s, operations: append(operations, link.Operations()...), forms: rest.Forms(), drain: s.Drain,
		finders: s.Finders(), rules: s.Rules(), conditions: s.Conditions(), subjects: s.Subjects(), reseal: resealBoth(s.Reseal, link.Reseal),
	}, nil
}

// resealBoth yields the rows of one source and then, if more are wanted, those of the other.
func resealBoth(first, second reseal.Source) reseal.Source {
	return func(v *state.View, yield func(state.TableID, []byte, []byte) bool) error {
		more := true
		err := first(v, func(t state.TableID, key, renewed []byte) bool {
			more = yield(t, key, renewed)
			return more
		})
		if err != nil || !more {
			return err
		}
		return second(v, yield)
	}
}

// lookupConfig reads a configuration item for an app.
func (a *App) lookupConfig(ctx context.Context, view *state.View, area, group, key string, allow func(auth.Demand) error) (hosts.ConfigValue, error) {
	s := Find[*config.Service](a)
	if s == nil {
		return hosts.ConfigValue{}, errs.New(errs.ServiceOff, "env: ${%s/%s} needs the service warehouse, which is disabled on this node (services.warehouse)", group, key)
	}
	v, err := s.Lookup(ctx, view, configapi.Address{Area: area, Group: group, Key: key}, allow)
	if err != nil {
		return hosts.ConfigValue{}, err
	}
	return hosts.ConfigValue{Bytes: v.Bytes, Revision: v.Revision, Hash: v.Hash, Secret: v.Secret}, nil
}

// authenticateHost verifies a host key. Only the client port accepts one.
func (a *App) authenticateHost(ctx context.Context, key api.HostKey, addr string) (auth.Principal, error) {
	if off := a.offReason("hosts"); off != "" {
		return auth.Principal{}, errs.New(errs.ServiceOff, "service hosts is disabled on this node (%s)", off)
	}
	s := Find[*hosts.Service](a)
	if s == nil {
		return auth.Principal{}, errs.New(errs.Unavailable, "the node is starting")
	}
	return s.Authenticate(ctx, key, addr)
}
