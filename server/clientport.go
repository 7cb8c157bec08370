package server

import (
	"context"
	"sync"
	"time"

	"nekoq/mq/amqp"
	"nekoq/server/internal/clientport"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/lifecycle"
	"nekoq/services/operation"
	"nekoq/services/wire"
	"nekoq/services/wire/wiremetrics"
)

func newClientPort(n *node) *clientport.Listener {
	door, m := n.inbound.Door(compNative), wiremetrics.New(n.metrics, compNative)
	s := clientport.New(n.clientMux, wire.ServerOptions{
		Door: compNative, Limits: n.cfg.Native.Limits, Room: door.Memory, Requests: door.Requests, Rates: door.Rates,
		Authenticate: n.authn.ClientPort, Hello: handshake{n}.serverInfo, Restrict: handshake{n}.restrict,
		Behind: n.lag.isOutdated, After: m.After, Logger: n.log,
	}, door, func() bool { return auth.AllowsAll(n.auth) })
	m.Connections(s.Conns)

	// Clients that connected while authentication was disabled must present their credentials once it is enabled.
	n.access.OnEnabled(func() {
		unchecked := func(p auth.Principal) bool { return p.Shown.Unasked }
		s.Reconnect(unchecked)
		if l := instance[*amqp.Listener](n); l != nil {
			l.Reconnect(unchecked)
		}
	})
	return s
}

func clientPortComponent(n *node, needs []string, drainHTTP func(context.Context) error) lifecycle.Component {
	return lifecycle.Component{
		Name: compNative, Needs: append([]string{compHTTP}, needs...),
		Stop: n.clientPort.Stop, Failed: n.clientPort.Failed(), DrainTimeout: n.shutdown.hookTimeout(),
		Drain: func(ctx context.Context) error {
			n.beginStop() // not earlier, because the built-in runtime polls to hand its tasks over

			// The HTTP listener's own turn comes later. It must not keep its port open while a slow request runs here.
			var wg sync.WaitGroup
			defer wg.Wait()
			wg.Go(func() { _ = drainHTTP(ctx) }) // its component reports the error
			return n.shutdown.drain(ctx, finishLimit{timeout: 15 * time.Second}, n.clientPort.Drain)
		},
		Start: func(context.Context) error {
			operation.Serve(n.clientMux, n.newGate(), n.catalog.operations())
			if n.deps.InProcess || n.cfg.Native.Listen == "" {
				return nil
			}
			if err := n.clientPort.Listen(n.cfg.Native.Listen); err != nil {
				return err
			}

			// The SDKs that use REST connect to the same address as the CLI.
			n.http.ServeAPI(n.inbound.Door(compNative), n.clientPort.HTTP())
			return nil
		},
	}
}

// handshake decides what a client learns about the node when it connects.
type handshake struct{ *node }

func (h handshake) serverInfo() wire.ServerInfo {
	info := wire.ServerInfo{NodeID: h.cfg.Node.ID, Version: version}
	if h.peers != nil {
		info.ClusterID = h.peers.ClusterID()
		info.Endpoints = h.peers.NativeAddresses()
		info.Leader, info.LeaderEndpoint = h.peers.LeaderNative()
		if h.peers.IsReplica(info.NodeID) {
			info.ReadReplica, info.Voters = true, h.peers.VoterAddresses()
		}
	}
	return info
}

// restrict hides the other nodes from a client that has not authenticated.
func (h handshake) restrict(ctx context.Context, info *wire.ServerInfo) {
	if h.peers == nil {
		return
	}
	login := auth.LoggedIn()
	if errs.Has(h.auth.Allow(ctx, auth.FromContext(ctx), login.Action, login.Resource), errs.Unauthenticated) {
		info.Endpoints, info.Voters, info.Leader, info.LeaderEndpoint = nil, nil, "", ""
	}
}
