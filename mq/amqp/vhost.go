package amqp

import (
	"cmp"

	"nekoq/internal/vhost"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/watch"
)

// openedHost is the virtual host of a connection.
type openedHost struct {
	name, prefix string
	created      uint64 // tells it from a later host of the same name
}

// stored returns the stored name of one of the client's queues or exchanges.
func (c *connection) stored(name string) string { return vhost.Sibling(c.host.Load().prefix, name) }

// openHost binds the connection to a virtual host, for as long as that exists and the client may open it.
func (c *connection) openHost(name string) error {
	host := &openedHost{name: cmp.Or(name, vhost.Default), prefix: vhost.Prefix(name)}
	if host.name != vhost.Default {
		topo, err := c.topology()
		if err != nil {
			return err
		}
		if err := topo.CheckVirtualHost(name); err != nil {
			return frame.NotAllowed.Errorf("%s", errs.From(err).Message)
		}
		row, _ := topo.GetVirtualHost(name)
		host.created = row.Created
	}

	c.host.Store(host)
	err := c.admit(*c.caller.Load())
	if errs.Has(err, errs.Forbidden) {
		return frame.NotAllowed.Errorf("access to vhost '%s' refused for user '%s': %s", host.name, c.user, errs.From(err).Message)
	}
	if err != nil {
		return err
	}

	if c.leaveHost, err = c.listener.deps.Service.AdmitConnection(host.name, c.caller.Load().Name, false /* replaces */); err != nil {
		return frame.NotAllowed.Errorf("access to vhost '%s' refused for user '%s': %s", host.name, c.user, errs.From(err).Message)
	}
	return c.checkHost() // the listener may have seen a deletion just before the Store
}

// errFull returns the exception for a publisher that cannot get a nack.
func (h *openedHost) errFull() error {
	return frame.PreconditionFailed.Errorf("vhost '%s' is full and rejected a message; consume or purge messages, or raise its max_bytes", h.name)
}

// toStayOpen returns the permissions without which the connection closes.
func (c *connection) toStayOpen() []auth.Demand {
	if host := c.host.Load(); host != nil {
		return []auth.Demand{auth.LoggedIn(), api.OnVirtualHost(auth.Read, host.name)}
	}
	return []auth.Demand{auth.LoggedIn()}
}

// checkHost returns the exception for a connection whose virtual host was deleted.
func (c *connection) checkHost() error {
	host := c.host.Load()
	if host == nil || host.name == vhost.Default {
		return nil
	}
	if row, _ := c.listener.localTopology().GetVirtualHost(host.name); row.Deleting || row.Created != host.created {
		return frame.ConnectionForced.Errorf("vhost '%s' is deleted", host.name)
	}
	return nil
}

// closeDeletedHosts closes the connections of each virtual host that is deleted, until the listener stops.
func (l *Listener) closeDeletedHosts() {
	changes := watch.Follow(l.deps.Events, watch.Filter{Topic: topology.TopicVirtualHosts}, 0)
	defer changes.Close()

	for {
		for _, c := range l.connections() {
			if err := c.checkHost(); err != nil {
				c.fail(err)
			}
		}
		if _, _, err := changes.Next(l.ctx); err != nil {
			return
		}
	}
}
