package server

import (
	"context"
	"net"
	"sync"
	"sync/atomic"

	"nekoq/server/internal/format3"
	"nekoq/services/auth"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/wire"
	"nekoq/services/wire/wiremetrics"
)

// nativeDoor is the door of the Go client: a port, in-process connections, or both.
type nativeDoor struct {
	addrSet string
	door    *doors.Door
	server  *wire.Server
	failed  chan error
	ln      atomic.Pointer[net.Listener]

	mu      sync.Mutex
	stopped bool
	wg      sync.WaitGroup
}

func (a *App) newNativeDoor() *nativeDoor {
	d := &nativeDoor{addrSet: a.cfg.Native.Listen, door: a.doors.Door("native"), failed: make(chan error, 1)}
	if a.deps.InProcess {
		d.addrSet = ""
	}
	m := wiremetrics.New(a.tele.Registry, "native")
	d.server = wire.NewServer(a.mux, wire.ServerOptions{
		Door: "native", Limits: a.cfg.Native.Limits, Authenticate: a.authenticate, Hello: a.hello, After: m.After, Logger: a.log, Room: d.door.Memory, Requests: d.door.Requests, Rates: d.door.Rates,
		Screen: format3.ScreenClient, Restrict: a.restrictHello,
	})
	m.Connections(d.server.Conns)
	return d
}

// hello is what a client learns of the node when it connects.
func (a *App) hello() wire.ServerInfo {
	info := wire.ServerInfo{NodeID: a.cfg.Node.ID, Version: version}
	if a.peers != nil {
		info.ClusterID = a.peers.ClusterID()
		info.Endpoints = a.peers.NativeAddresses()
		info.Leader, info.LeaderEndpoint = a.peers.LeaderNative()
	}
	return info
}

// restrictHello hides the other nodes from a client that has not authenticated.
func (a *App) restrictHello(ctx context.Context, info *wire.ServerInfo) {
	if a.peers == nil {
		return
	}
	login := auth.LoggedIn()
	if errs.Has(a.auth.Allow(ctx, auth.FromContext(ctx), login.Action, login.Resource), errs.Unauthenticated) {
		info.Endpoints, info.Leader, info.LeaderEndpoint = nil, "", ""
	}
}

func (d *nativeDoor) start(context.Context) error {
	if d.addrSet == "" {
		return nil
	}
	ln, err := d.door.ListenToAll("native.listen", d.addrSet)
	if err != nil {
		return err
	}
	d.ln.Store(&ln)
	d.wg.Go(func() {
		if err := d.server.Serve(ln); err != nil {
			d.failed <- err
		}
	})
	return nil
}

func (d *nativeDoor) addr() net.Addr {
	if ln := d.ln.Load(); ln != nil {
		return (*ln).Addr()
	}
	return nil
}

// dial opens a connection without a port.
func (d *nativeDoor) dial() (net.Conn, error) {
	return d.dialAs(func(server net.Conn) net.Conn { return server })
}

// dialAs is dial with a wrapper around the server's end, by which authentication recognises the caller.
func (d *nativeDoor) dialAs(wrap func(server net.Conn) net.Conn) (net.Conn, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopped {
		return nil, errs.New(errs.ShuttingDown, "this node is stopping")
	}
	client, server := wire.Pipe()
	d.wg.Go(func() { d.server.ServeConn(wrap(server)) })
	return client, nil
}

func (d *nativeDoor) drain(ctx context.Context) error {
	d.mu.Lock()
	d.stopped = true
	d.mu.Unlock()
	return d.server.Shutdown(ctx)
}

func (d *nativeDoor) stop(context.Context) error {
	d.wg.Wait()
	return nil
}
