package server

import (
	"context"
	"net"
	"time"

	"nekoq/hosts"
	"nekoq/services/grpclistener"
	"nekoq/services/state"
	"nekoq/traces"
	"nekoq/traces/grpcapi"
	"nekoq/traces/rest"
)

var tracesService = service{
	name: "traces", toggle: "traces",
	register: func(reg *state.Registry, _ parts) { traces.Register(reg) },
	start: func(_ context.Context, a *App) (running, error) {
		s, err := traces.Open(traces.Deps{
			HostName: hosts.NameOf,
			Replica:  a.replica, Nodes: nodes{a}, Auth: a.auth, Outgoing: a.outgoing, DataDir: a.dataDir, Disk: a.disk, ClusterID: a.clusterID,
			Clock: a.clock, Logger: a.log, Metrics: a.onScrape,
		}, a.cfg.Traces)
		if err != nil {
			return running{}, err
		}
		return running{instance: s, operations: s.Operations(), rules: s.Rules(), conditions: s.Conditions(), drain: s.Drain, stop: s.Close}, nil
	},
	doors: []door{otlpDoor},
}

var otlpDoor = door{
	name: "otlp-grpc", key: "traces.grpc_listen",
	listen: func(a *App) string {
		if a.deps.InProcess {
			return ""
		}
		return a.cfg.Traces.GRPCListen
	},
	start: func(_ context.Context, a *App) (opened, error) {
		return grpcapi.Start(a.grpcDeps(), Find[*traces.Service](a), a.cfg.Traces.GRPCListen)
	},
	patience: func(*App) time.Duration { return grpclistener.DrainTimeout },
}

// OTLPAddr is the address of the listener for OTLP over gRPC, or nil if it is disabled.
func (a *App) OTLPAddr() net.Addr {
	if l := Find[*grpcapi.Listener](a); l != nil {
		return l.Addr()
	}
	return nil
}

// mountOTLP adds the HTTP routes of traces that are not operations.
func (a *App) mountOTLP() {
	if s := Find[*traces.Service](a); s != nil {
		rest.Mount(a.http, s)
	}
}

// clusterID is empty in LocalSwitch.
func (a *App) clusterID() string {
	if a.peers == nil {
		return ""
	}
	return a.peers.ClusterID()
}
