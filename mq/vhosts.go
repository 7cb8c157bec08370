package mq

import (
	"cmp"
	"context"

	"nekoq/internal/longpoll"
	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/definitions"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/access/rabbitmq"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// SetVirtualHost creates a virtual host, or updates it if req.IfRevision matches.
func (s *Service) SetVirtualHost(ctx context.Context, req *api.SetVirtualHostRequest) (*api.VirtualHost, error) {
	set, err := parseVirtualHost(req)
	if err != nil {
		return nil, err
	}

	host, err := s.changeVirtualHost(ctx, req.VirtualHost, s.accounts.GrantToCreator, amqptable.KindSetVirtualHost, set)
	if err != nil {
		return nil, err
	}
	return toAPIVirtualHost(req.VirtualHost, &host), nil
}

// parseVirtualHost validates a request, and returns its command.
func parseVirtualHost(req *api.SetVirtualHostRequest) (*amqptable.SetVirtualHost, error) {
	if err := req.Check(); err != nil {
		return nil, err
	}
	if err := memory.CheckHeap(); err != nil {
		return nil, err
	}

	set := &amqptable.SetVirtualHost{
		Name:       req.VirtualHost,
		Spec:       topology.VirtualHostSpec{Description: req.Description, Tags: req.Tags, DefaultQueueType: req.DefaultQueueType},
		Limits:     topology.HostLimits{MaxBytes: req.MaxBytes, MaxQueues: req.MaxQueues, MaxConnections: req.MaxConnections},
		IfRevision: req.IfRevision,
	}
	if req.MaxBytes != nil && *req.MaxBytes == 0 {
		set.Limits.MaxBytes = new(int64(api.NoLimit))
	}
	return set, nil
}

// Accounts returns RabbitMQ's users and their permissions in the virtual hosts.
func (s *Service) Accounts() *rabbitmq.Accounts { return s.accounts }

// changeVirtualHost applies a command together with the change of permissions that goes with it.
func (s *Service) changeVirtualHost(
	ctx context.Context, name string, changeAccounts func(context.Context, string) error, kind command.Kind, payload record.Fields,
) (host topology.VirtualHost, err error) {
	steps := []func(context.Context) error{func(ctx context.Context) (err error) {
		host, _, err = replica.SubmitFor[topology.VirtualHost](ctx, s.replica, kind, payload)
		return err
	}}
	if s.accounts != nil {
		steps = append(steps, func(ctx context.Context) error { return changeAccounts(ctx, name) })
	}
	err = replica.Atomically(ctx, s.replica, steps...)
	return host, err
}

func toAPIVirtualHost(name string, h *topology.VirtualHost) *api.VirtualHost {
	spec := definitions.SpecOf(h)
	spec.MaxBytes = cloneLimit(h.Limits.MaxBytes)
	spec.MaxQueues = cloneLimit(h.Limits.MaxQueues)
	spec.MaxConnections = cloneLimit(h.Limits.MaxConnections)
	return &api.VirtualHost{Name: name, VirtualHostSpec: spec, Deleting: h.Deleting, Changed: toAPIChanged(&h.Stamp)}
}

// cloneLimit keeps a caller in this process from changing the index, which appliers read.
func cloneLimit(limit *int64) *int64 {
	if limit == nil {
		return nil
	}
	return new(*limit)
}

// GetVirtualHost returns a virtual host.
func (s *Service) GetVirtualHost(ctx context.Context, req *api.GetVirtualHostRequest) (*api.VirtualHost, error) {
	topo, err := s.linearizableTopology(ctx)
	if err != nil {
		return nil, err
	}
	host, exists := topo.GetVirtualHost(req.VirtualHost)
	if !exists {
		return nil, topology.NotFound("vhost", req.VirtualHost)
	}
	return toAPIVirtualHost(req.VirtualHost, &host), nil
}

// ListVirtualHosts returns a page of the virtual hosts that the caller may open or administer.
func (s *Service) ListVirtualHosts(ctx context.Context, req *api.ListVirtualHostsRequest) (*api.VirtualHostList, error) {
	topo, err := replica.Read(ctx, s.replica, replica.ConsistencyOf(req.Stale), topology.Read)
	if err != nil {
		return nil, err
	}
	may := func(a auth.Action, name string) bool {
		return auth.May(auth.Unconfirmed(ctx), s.auth, []auth.Demand{api.OnVirtualHost(a, name)})
	}

	list := &api.VirtualHostList{VirtualHosts: []api.VirtualHost{}}
	from := string(req.Cursor())
	for name, host := range topo.VirtualHosts() {
		if name < from {
			continue
		}
		if !may(auth.Read, name) && !may(auth.Admin, name) {
			list.Filtered = true
			continue
		}
		if operation.IsPageFull(&req.Page, list.VirtualHosts) {
			list.GoOnAt([]byte(name))
			break
		}
		list.VirtualHosts = append(list.VirtualHosts, *toAPIVirtualHost(name, &host))
	}

	if req.Usage {
		if err := s.hosts.addTo(ctx, list.VirtualHosts); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// DeleteVirtualHost marks a virtual host, and waits until the leader has deleted it with its objects.
func (s *Service) DeleteVirtualHost(ctx context.Context, req *api.DeleteVirtualHostRequest) (*api.Deleted, error) {
	changes := watch.Follow(s.events, watch.Filter{Topic: topology.TopicVirtualHosts}, 0)
	defer changes.Close()

	marked, err := s.changeVirtualHost(ctx, req.VirtualHost, s.accounts.WithdrawHost,
		amqptable.KindDeleteVirtualHost, &topology.Named{Name: req.VirtualHost, IfRevision: req.IfRevision})
	if err != nil {
		return nil, err
	}
	if replica.DraftOf(ctx) != nil {
		return &api.Deleted{Revision: marked.Revision}, nil
	}
	return longpoll.Until(ctx, func(ctx context.Context) (*api.Deleted, longpoll.Wait, error) {
		topo, err := s.linearizableTopology(ctx)
		if err != nil {
			return nil, nil, err
		}
		if host, _ := topo.GetVirtualHost(req.VirtualHost); host.Deleting {
			return nil, longpoll.Event(changes), nil
		}
		return &api.Deleted{Revision: marked.Revision}, nil, nil
	})
}

// selects reports whether a list has an item of the named topic or queue. Its request has a filter, which is a
// stored name, or a virtual host, or both.
func selects(host, filter, name string) bool {
	return (filter == "" || filter == name) && vhost.Same(name, vhost.Prefix(cmp.Or(host, vhost.Of(filter))))
}

// viewOfHost is view for a list, which must not be empty because its virtual host is misspelt.
func (s *Service) viewOfHost(ctx context.Context, host string, stale bool) (*state.View, error) {
	view, err := s.view(ctx, stale)
	if err != nil {
		return nil, err
	}
	if err := topology.Read(view).CheckVirtualHost(host); err != nil {
		view.Release()
		return nil, err
	}
	return view, nil
}
