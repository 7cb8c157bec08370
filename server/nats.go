package server

import (
	"context"
	"net"
	"path/filepath"
	"time"

	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/mq/broker"
	"nekoq/services/operation"
	peerapi "nekoq/services/peer/api"
)

var natsDoor = door{
	name: "nats", key: "mq.nats.listen", listen: func(a *App) string { return a.cfg.NATS.Listen },
	start: startNATS, patience: func(a *App) time.Duration { return a.cfg.NATS.DrainTimeout },
	ready: func(ctx context.Context, a *App) error { return Find[*broker.Door](a).Ready(ctx) },
}

// startNATS makes the NATS door and opens its ports.
func startNATS(ctx context.Context, a *App) (opened, error) {
	deps := broker.Deps{
		NodeID: a.cfg.Node.ID, Service: Find[*mq.Service](a), Events: a.hub, Auth: a.auth, Identify: a.identify, TLS: a.tls, ByCertificate: a.identifyCertificate, Folder: filepath.Join(a.dataDir, broker.FolderName),
		Disk: a.disk, Temporary: a.temporary,
		MQTT: a.cfg.MQTT, WebSocket: a.cfg.WebSocket, MaxPayload: a.cfg.MQ.MaxMessageBytes, InProcess: a.deps.InProcess, Door: a.doors.Door("nats"), Clock: a.clock, Logger: a.log, Metrics: a.tele.Registry,
	}
	if a.cluster() {
		deps.Cluster = natsCluster{a}
	}
	d, err := broker.New(deps, a.cfg.NATS)
	if err != nil {
		return nil, err
	}

	a.mu.Lock()
	a.rules = append(a.rules, d.Rules()...)
	a.mu.Unlock()
	return d, d.Start(ctx)
}

// natsCluster is the membership as the NATS door sees it.
type natsCluster struct{ *App }

func (c natsCluster) ID() string                { return c.peers.ClusterID() }
func (c natsCluster) Members() []peerapi.Member { return c.peers.Members() }
func (c natsCluster) WasRemoved(id string) bool { return c.peers.WasRemoved(id) }

func (c natsCluster) Ask(ctx context.Context, node string) (*api.NATS, error) {
	return operation.CallNode(ctx, nodes(c), node, &api.GetNATS, &api.NATSRequest{OnNode: operation.OnNode{Node: node}})
}

// NATSAddr is the address of the NATS door, nil in process or when it is off.
func (a *App) NATSAddr() net.Addr {
	if d := Find[*broker.Door](a); d != nil {
		return d.Addr()
	}
	return nil
}

// DialNATS opens an in-process connection to the NATS door.
func (a *App) DialNATS(ctx context.Context) (net.Conn, error) { return Find[*broker.Door](a).Dial(ctx) }
