package server

import (
	"context"
	"time"

	mqapi "nekoq/mq/api"
	"nekoq/mq/broker"
	"nekoq/mq/grpcapi"
	"nekoq/server/system"
	"nekoq/services/auth"
	"nekoq/services/grpclistener"
	"nekoq/services/peer/api"
	otlpgrpc "nekoq/traces/grpcapi"
	"nekoq/warehouse/etcd"
)

// connections are the doors whose clients stay connected, for the list of them.
func (a *App) connections() []system.Connections {
	doors := []system.Connections{framed{"native", a.native.server}}
	if d := Find[*etcd.Door](a); d != nil {
		doors = append(doors, framed{"etcd", d})
	}
	if l := Find[*grpcapi.Listener](a); l != nil {
		doors = append(doors, framed{grpclistener.Name, l})
	}
	if l := Find[*otlpgrpc.Listener](a); l != nil {
		doors = append(doors, framed{grpclistener.Name, l})
	}
	if d := Find[*broker.Door](a); d != nil {
		doors = append(doors, natsClients{d})
	}
	return doors
}

// maxClients is how many clients of a door are told.
const maxClients = 1000

// framed is a door that can ask its clients to leave.
type framed struct {
	name   string
	server interface {
		Clients(fn func(p auth.Principal, since time.Time))
		Reconnect(which func(p auth.Principal) bool) int
	}
}

func (d framed) client(p *auth.Principal, since time.Time) api.Client {
	return api.Client{Door: d.name, Name: p.Name, Address: p.Addr, Since: since.UTC().Truncate(time.Second)}
}

func (d framed) Clients() (all []api.Client) {
	d.server.Clients(func(p auth.Principal, since time.Time) {
		if len(all) < maxClients {
			all = append(all, d.client(&p, since))
		}
	})
	return all
}

func (d framed) Redirect(which func(c *api.Client) bool) int {
	return d.server.Reconnect(func(p auth.Principal) bool {
		c := d.client(&p, time.Time{})
		return which(&c)
	})
}

// natsClients are cut off, and connect anew by themselves.
type natsClients struct{ door *broker.Door }

func natsClient(c *mqapi.NATSConnection) api.Client {
	return api.Client{Door: "nats", Name: c.User, Address: c.Address, Since: c.Since.Truncate(time.Second)}
}

func (d natsClients) Clients() (all []api.Client) {
	status, err := d.door.Status(context.Background())
	if err != nil {
		return nil
	}
	for i := range status.Connections {
		all = append(all, natsClient(&status.Connections[i]))
	}
	return all
}

func (d natsClients) Redirect(which func(c *api.Client) bool) int {
	return d.door.Disconnect(func(c *mqapi.NATSConnection) bool {
		client := natsClient(c)
		return which(&client)
	})
}
