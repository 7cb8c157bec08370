package server

import (
	"context"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"

	"nekoq/naming"
	"nekoq/naming/api"
	"nekoq/services/auth"
	"nekoq/services/lifecycle"
)

const compAnnounce = "announce"

// addAnnouncement adds what registers each node of a cluster as an instance of the service
// nekoq. It starts last and so is drained first: nobody is sent to a node that is about to stop.
func (a *App) addAnnouncement(needs []string) {
	off := a.offReason(namingService.toggle)
	switch {
	case off != "":
	case !a.cluster():
		off = "LocalSwitch has no other nodes"
	case !a.cfg.Naming.SelfRegister:
		off = "naming.register_nodes = false"
	}

	var stop context.CancelFunc
	var running sync.WaitGroup
	a.graph.Add(lifecycle.Component{
		Name: compAnnounce, Needs: needs, Off: off, Setting: "naming.register_nodes",
		Start: func(context.Context) error {
			ctx, cancel := context.WithCancel(auth.NewContext(context.Background(), auth.Principal{Name: a.cfg.Node.ID, Door: "internal"}))
			stop = cancel
			running.Go(func() { a.announceNode(ctx) })
			return nil
		},
		Drain: func(ctx context.Context) error {
			stop()
			running.Wait()
			_, err := Find[*naming.Service](a).DeregisterClient(ctx, &api.DeregisterClientRequest{Client: a.nodeClient()})
			return err
		},
	})
}

func (a *App) nodeClient() string { return "node " + a.cfg.Node.ID }

// announceNode registers the node again and again, which keeps it alive and changes nothing.
func (a *App) announceNode(ctx context.Context) {
	s := Find[*naming.Service](a)
	ticker := a.clock.NewTicker(a.cfg.Naming.HeartbeatInterval)
	defer ticker.Stop()
	for {
		if a.maintenance.Resting() {
			if _, err := s.DeregisterClient(ctx, &api.DeregisterClientRequest{Client: a.nodeClient()}); err != nil && ctx.Err() == nil {
				a.log.Warn("failed to deregister this node from discovery for maintenance; retrying", "error", err)
			}
		} else if _, err := s.Register(ctx, &api.RegisterRequest{Client: a.nodeClient(), Instances: []api.Registration{a.ownInstance()}}); err != nil && ctx.Err() == nil {
			a.log.Warn("failed to register this node in discovery; retrying", "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
		case <-a.rested:
		}
	}
}

// ownInstance is this node as discovery shows it, with a port for each door that is open.
func (a *App) ownInstance() api.Registration {
	host, _, _ := net.SplitHostPort(a.cfg.HTTPAdvertise())
	out := api.Registration{Service: "nekoq", InstanceSpec: api.InstanceSpec{
		ID: a.cfg.Node.ID, Addresses: []string{host}, Version: version, Metadata: map[string]string{"mode": a.cfg.Mode},
	}}
	addPort := func(name, addr string) {
		_, text, _ := net.SplitHostPort(addr)
		if port, err := strconv.Atoi(text); err == nil && port > 0 {
			out.Ports = append(out.Ports, api.Port{Name: strings.ReplaceAll(name, "_", "-"), Port: port})
		}
	}
	add := func(name string, addr net.Addr) {
		if addr != nil {
			addPort(name, addr.String())
		}
	}

	if !a.deps.InProcess {
		add(compHTTP, a.HTTPAddr())
		add(compNative, a.NativeAddr())
	}
	if nats := a.NATSAddr(); nats != nil { // in a cluster this door opens some time after its start
		add(natsDoor.name, nats)
		addPort("mqtt", a.cfg.MQTT.Listen)
		addPort("websocket", a.cfg.WebSocket.Listen)
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	var names []string
	for name := range a.doorAddrs {
		if name != natsDoor.name {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		add(name, a.doorAddrs[name])
	}
	return out
}

// noteDoor remembers the address of a port that is open now.
func (a *App) noteDoor(name string, port opened) {
	p, ok := port.(interface{ Addr() net.Addr })
	if !ok {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.doorAddrs == nil {
		a.doorAddrs = map[string]net.Addr{}
	}
	a.doorAddrs[name] = p.Addr()
}
