package client

import (
	"context"

	"nekoq/internal/vhost"
	"nekoq/mq/api"
)

type (
	// VirtualHost is a namespace of topics and queues.
	VirtualHost = api.VirtualHost
	// VirtualHostSpec is the definition of a virtual host.
	VirtualHostSpec = api.VirtualHostSpec
	// VirtualHostUsage is what a virtual host uses of its limits.
	VirtualHostUsage = api.VirtualHostUsage
)

// InVirtualHost returns the name by which the methods of MQ refer to a topic or queue of a virtual host. It also
// makes the prefix with which Topics and Queues list that host.
func InVirtualHost(host, name string) string { return vhost.Join(host, name) }

// CreateVirtualHost creates a virtual host. It also succeeds if the host exists with the same definition.
func (m MQ) CreateVirtualHost(ctx context.Context, name string, spec VirtualHostSpec) (VirtualHost, error) {
	return value(Call(ctx, m.c, &api.SetVirtualHost, &api.SetVirtualHostRequest{VirtualHost: name, VirtualHostSpec: spec}))
}

// VirtualHosts returns the virtual hosts that the caller may open or administer. If there are others, it
// needs [Config.OnPartialList].
func (m MQ) VirtualHosts(ctx context.Context) ([]VirtualHost, error) {
	return m.listVirtualHosts(ctx, api.ListVirtualHostsRequest{})
}

// VirtualHostsWithUsage is like VirtualHosts, but also returns the bytes, queues and connections of each.
func (m MQ) VirtualHostsWithUsage(ctx context.Context) ([]VirtualHost, error) {
	return m.listVirtualHosts(ctx, api.ListVirtualHostsRequest{Usage: true})
}

func (m MQ) listVirtualHosts(ctx context.Context, r api.ListVirtualHostsRequest) ([]VirtualHost, error) {
	return appendPages(ctx, m.c, nil, &api.ListVirtualHosts, &r, &r.Page, func(l *api.VirtualHostList) ([]VirtualHost, string) {
		return l.VirtualHosts, l.NextPageToken
	})
}

// DeleteVirtualHost deletes a virtual host with its topics, queues and messages, and closes its connections.
func (m MQ) DeleteVirtualHost(ctx context.Context, name string) error {
	_, err := Call(ctx, m.c, &api.DeleteVirtualHost, &api.DeleteVirtualHostRequest{VirtualHost: name})
	return err
}
