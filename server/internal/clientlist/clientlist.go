// Package clientlist adapts listeners with long-lived connections to the operations that list and redirect clients.
package clientlist

import (
	"time"

	"nekoq/mq/amqp"
	mqapi "nekoq/mq/api"
	"nekoq/mq/broker"
	"nekoq/server/system"
	"nekoq/services/auth"
	"nekoq/services/peer/api"
)

// Server is a listener whose protocol can ask a client to reconnect.
type Server interface {
	Clients(fn func(p auth.Principal, since time.Time))
	Reconnect(match func(p auth.Principal) bool) int
}

// Of returns the connections of a server, listed under the given listener name.
func Of(name string, s Server) system.Connections { return serverClients{name, s} }

type serverClients struct {
	name   string
	server Server
}

func (l serverClients) client(p *auth.Principal, since time.Time) api.Client {
	return api.Client{Door: l.name, Name: p.Name, Address: p.Addr, Since: since.UTC().Truncate(time.Second)}
}

func (l serverClients) Clients() (all []api.Client) {
	l.server.Clients(func(p auth.Principal, since time.Time) {
		all = append(all, l.client(&p, since))
	})
	return all
}

func (l serverClients) Redirect(match func(c *api.Client) bool) int {
	return l.server.Reconnect(func(p auth.Principal) bool {
		return match(new(l.client(&p, time.Time{})))
	})
}

// OfAMQP returns the connections of the AMQP listener, with their names and virtual hosts.
func OfAMQP(l *amqp.Listener) system.Connections { return amqpClients{Of(amqp.Name, l), l} }

type amqpClients struct {
	system.Connections
	listener *amqp.Listener
}

func (l amqpClients) Clients() []api.Client {
	opened := map[string]amqp.ConnectionInfo{} // a connection that is still in its handshake is absent
	l.listener.EachConnection(func(info amqp.ConnectionInfo, _ func(string)) { opened[info.Peer] = info })

	all := l.Connections.Clients()
	for i := range all {
		info := opened[all[i].Address]
		all[i].ConnectionName = info.ClientName
		all[i].VirtualHost = info.VirtualHost
	}
	return all
}

// OfNATS returns the connections of the NATS listener. It redirects a client by closing the connection, since
// NATS clients reconnect automatically.
func OfNATS(b *broker.Door) system.Connections { return natsClients{b} }

type natsClients struct{ broker *broker.Door }

func natsClient(c *mqapi.NATSConnection) api.Client {
	return api.Client{Door: "nats", Name: c.User, Address: c.Address, Since: c.Since.Truncate(time.Second)}
}

func (l natsClients) Clients() (all []api.Client) {
	status, err := l.broker.FullStatus()
	if err != nil {
		return nil
	}
	for i := range status.Connections {
		all = append(all, natsClient(&status.Connections[i]))
	}
	return all
}

func (l natsClients) Redirect(match func(c *api.Client) bool) int {
	return l.broker.Disconnect(func(c *mqapi.NATSConnection) bool {
		return match(new(natsClient(c)))
	})
}
