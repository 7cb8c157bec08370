package server

import (
	"context"
	"time"

	"nekoq/configs"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/lease/leasetable"
	"nekoq/services/state"
	"nekoq/warehouse"
	"nekoq/warehouse/etcd"
	"nekoq/warehouse/rest"
)

var warehouseService = service{
	name: "warehouse", toggle: "warehouse", needs: []string{compLease},
	register: func(reg *state.Registry, shared parts) {
		warehouse.Register(reg, find[*leasetable.Owners](shared))
		etcd.Register(reg)
	},
	start: func(_ context.Context, a *App) (running, error) {
		s, err := warehouse.New(warehouse.Deps{
			Replica: a.replica, Events: a.hub, Leases: a.leases, Storage: defragmenter{a.machine, a.defragNode()}, Clock: a.clock, Logger: a.log, Metrics: a.tele.Registry, Auth: a.auth,
		}, a.cfg.Warehouse)
		if err != nil {
			return running{}, err
		}
		return running{instance: s, reload: func(c *configs.Config) { s.SetConfig(c.Warehouse) }, operations: s.Operations(), subjects: s.Subjects(), rules: s.Rules(), finders: s.Finders(), forms: rest.Forms(s.Limits)}, nil
	},
	doors: []door{{
		name: "etcd", key: "warehouse.etcd.listen", listen: func(a *App) string { return a.cfg.Etcd.Listen },
		start: startEtcd, patience: func(a *App) time.Duration { return a.cfg.Etcd.DrainTimeout },
	}},
}

// startEtcd makes the etcd door and opens its port.
func startEtcd(ctx context.Context, a *App) (opened, error) {
	clusterID := func() string { return "localswitch" }
	if a.peers != nil {
		clusterID = a.peers.ClusterID
	}
	d, err := etcd.New(etcd.Deps{
		Store: Find[*warehouse.Service](a), Replica: a.replica, Machine: a.machine, Cluster: a.system.Cluster, Auth: a.etcdAuth(), Witness: a.access, CertificateUser: a.certificateUser, TLS: a.tls.Mode("etcd") == tlsdoor.Required, Passwords: a.access.Passwords(), ClusterID: clusterID,
		Scratch: a.dataDir, Disk: a.disk, Advertise: a.cfg.EtcdAdvertise(), Alone: a.local != nil, Admit: func() error { return a.maintenance.Admit("warehouse.") }, InProcess: a.deps.InProcess, Door: a.doors.Door("etcd"), Clock: a.clock, Logger: a.log,
		CheckKey: a.access.CheckKey, SessionKey: a.access.SessionKey, Metrics: a.tele.Registry, Gatherer: a.gatherAll(), AllowMetrics: a.allowEtcdMetrics,
	}, a.cfg.Etcd)
	if err != nil {
		return nil, err
	}
	return d, d.Start(ctx)
}
