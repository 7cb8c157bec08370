package server

import (
	"cmp"
	"context"
	"net/http"

	"nekoq/configs"
	"nekoq/server/internal/clientlist"
	"nekoq/server/system"
	"nekoq/services/auth"
	"nekoq/services/disk"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/state"
	"nekoq/warehouse"
	"nekoq/warehouse/etcd"
	"nekoq/warehouse/rest"
)

const compEtcd = "etcd"

var warehouseService = service{
	name: "warehouse", toggle: "warehouse", needs: []string{compLease},
	register: func(reg *state.Registry, shared byType) {
		warehouse.Register(reg, mustGet[*leasetable.Owners](shared))
		etcd.Register(reg)
	},
	start: func(_ context.Context, n *node) (running, error) {
		s, err := warehouse.New(warehouse.Deps{
			Replica: n.replica, Events: n.hub, Leases: n.leases, Storage: defragmenter{n.machine, defragNode(n)}, Clock: n.clock,
			Logger: n.log, Metrics: n.metrics, Auth: n.auth,
		}, n.cfg.Warehouse)
		if err != nil {
			return running{}, err
		}
		return running{
			instance: s, reload: func(c *configs.Config) { s.SetConfig(c.Warehouse) }, operations: s.Operations(),
			watchSubjects: s.Subjects(), attentionRules: s.Rules(), searchFinders: s.Finders(), forms: rest.Forms(s.Limits),
		}, nil
	},
	listeners: func(n *node) []listener {
		return []listener{{
			name: compEtcd, setting: "warehouse.etcd.listen",
			start: etcdWiring{n}.start, removalTimeout: n.cfg.Etcd.DrainTimeout,
			finishLimit: finishLimit{timeout: n.cfg.Etcd.DrainTimeout, fixed: true}, // a frozen watcher would use up any time,
			ready:       func(ctx context.Context) error { return instance[*etcd.Door](n).Ready(ctx) },
			clients:     func() system.Connections { return clientlist.Of(compEtcd, instance[*etcd.Door](n)) },
		}}
	},
}

// defragmenter makes a defragmentation that a user requests respect the disk reserve.
type defragmenter struct {
	*state.Machine
	node state.Node
}

func (f defragmenter) Defragment(ctx context.Context) error { return f.DefragmentOn(ctx, f.node) }

type etcdWiring struct{ *node }

func (w etcdWiring) start(ctx context.Context) (runningListener, error) {
	d, err := etcd.New(etcd.Deps{
		Store: instance[*warehouse.Service](w.node), Replica: w.replica, Machine: w.machine, Scratch: w.dir.Path, Disk: w.disk,
		Cluster: w.system.Cluster, ClusterID: w.cluster.displayID, Advertise: w.cfg.EtcdAdvertise(), Alone: !w.isCluster(),
		Door: w.inbound.Door(compEtcd), TLS: w.certs.TLS.Mode(compEtcd) == tlsdoor.Required, InProcess: w.deps.InProcess,
		Auth: w.authorizer(), Witness: w.access, CertificateUser: w.authn.CertificateUser,
		Passwords: w.access.Passwords(), CheckKey: w.access.CheckKey,
		SessionKey: w.access.SessionKey, NewSessionKey: w.access.NewSessionKey,
		Clock: w.clock, Logger: w.log, Metrics: w.metrics, Gatherer: w.gatherer, AllowMetrics: w.allowMetrics,
		Admit: w.admitListener, FullNodes: w.fullNodes,
	}, w.cfg.Etcd)
	if err != nil {
		return nil, err
	}
	return d, d.Start(ctx)
}

// fullNodes returns the nodes whose lack of space makes writes through this node fail. A follower below its
// reserve is not among them, since it passes writes on for as long as it can store them.
func (w etcdWiring) fullNodes() (nodes []string) {
	if !w.isCluster() {
		if w.diskAlarm().Level == disk.LevelNoWrites || errs.Has(w.machine.Storage(), errs.StorageFull) {
			return []string{w.cfg.Node.ID}
		}
		return nil
	}

	if errs.Has(w.raft.Storage(), errs.StorageFull) {
		nodes = append(nodes, w.cfg.Node.ID)
	}
	if leader, _ := w.replica.Leader(); leader != "" && w.peers.IsDiskFull(leader) {
		nodes = append(nodes, leader)
	}
	return nodes
}

// authorizer returns the checks that the etcd listener makes in addition to its own check of users and roles.
// All listeners share the same users and roles, so those need not be checked twice.
func (w etcdWiring) authorizer() auth.Authorizer {
	if w.auth == auth.Authorizer(w.access) {
		return w.access.BesideEtcd()
	}
	return w.auth
}

// allowMetrics requires the same permission for /metrics as the HTTP listener does.
func (w etcdWiring) allowMetrics(r *http.Request) (err error) {
	who := auth.Principal{Name: auth.Anonymous, Door: "etcd", Addr: r.RemoteAddr}
	ctx := auth.NewContext(r.Context(), who)
	if credentials := r.Header.Get("Authorization"); credentials != "" {
		who, err = w.access.Identify(ctx, credentials, r.RemoteAddr)
	} else if r.TLS != nil {
		who, err = w.authn.ByCertificate(ctx, r.TLS, r.RemoteAddr)
	}
	if err != nil {
		return err
	}

	who.Name, who.Door, who.Addr = cmp.Or(who.Name, auth.Anonymous), "etcd", r.RemoteAddr
	metrics := auth.Demand{Action: auth.Read, Resource: auth.Resource{Service: "system", Kind: "metrics"}}
	return auth.Ask(auth.NewContext(ctx, who), w.auth, []auth.Demand{metrics})
}
