package server

import (
	"context"

	"nekoq/hosts"
	"nekoq/server/internal/clientlist"
	"nekoq/server/system"
	"nekoq/services/grpclistener"
	"nekoq/services/httpapi"
	"nekoq/services/state"
	"nekoq/traces"
	"nekoq/traces/grpcapi"
	"nekoq/traces/rest"
)

const compOTLP = "otlp-grpc"

var tracesService = service{
	name: "traces", toggle: "traces",
	register: func(reg *state.Registry, _ byType) { traces.Register(reg) },
	start: func(_ context.Context, n *node) (running, error) {
		s, err := traces.Open(traces.Deps{
			HostName: hosts.NameOf,
			Replica:  n.replica, Nodes: n.cluster, Auth: n.auth, Outgoing: n.outgoing, DataDir: n.dir.Path, Disk: n.disk, ClusterID: n.cluster.id,
			Clock: n.clock, Logger: n.log, Metrics: n.scrapeMetrics,
			Admit: func() error {
				if err := n.checkNotRemoved(); err != nil {
					return err
				}
				return n.admitListener()
			},
		}, n.cfg.Traces)
		if err != nil {
			return running{}, err
		}
		return running{
			instance: s, operations: s.Operations(), attentionRules: s.Rules(), alertConditions: s.Conditions(), drain: s.Drain, stop: s.Close,
			routes: func(h *httpapi.Server) { rest.Mount(h, s) },
		}, nil
	},
	listeners: func(n *node) []listener {
		return []listener{{
			name: compOTLP, setting: "traces.grpc_listen",
			needsPort: true, finishLimit: finishLimit{timeout: grpclistener.DrainTimeout},
			start: func(context.Context) (runningListener, error) {
				return grpcapi.Start(grpcDeps(n), instance[*traces.Service](n), n.cfg.Traces.GRPCListen)
			},
			clients: func() system.Connections { return clientlist.Of(grpclistener.Name, instance[*grpcapi.Listener](n)) },
		}}
	},
}
