package system

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"nekoq/services/errs"
	"nekoq/services/limits"
	"nekoq/services/peer/api"
)

// Connections are those of a door that keeps them.
type Connections interface {
	// Clients gives who is connected.
	Clients() []api.Client
	// Redirect has those of them connect anew for which is true, and counts them.
	Redirect(which func(c *api.Client) bool) int
}

// maxRefused bounds how long somebody is refused without a setting.
const maxRefused = 24 * time.Hour

// ListClients tells who is connected to this node, or to all.
func (s *Service) ListClients(ctx context.Context, r *api.ClientsRequest) (*api.ClientList, error) {
	list := s.ownClients()
	if r.Node == "" {
		askOthers(ctx, s, &api.GetClients, func(id string) *api.ClientsRequest {
			other := *r
			other.Node = id
			return &other
		}, func(a *api.ClientList) {
			list.Clients, list.Refused = append(list.Clients, a.Clients...), append(list.Refused, a.Refused...)
		})
	}
	slices.SortStableFunc(list.Clients, func(a, b api.Client) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Door, b.Door), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Address, b.Address))
	})
	return list, nil
}

func (s *Service) ownClients() *api.ClientList {
	list := &api.ClientList{Clients: []api.Client{}, Refused: []api.RefusedClient{}}
	for _, door := range s.Doors() {
		list.Clients = append(list.Clients, door.Clients()...)
	}
	for i := range list.Clients {
		list.Clients[i].Node = s.NodeID
	}
	for _, r := range s.Rates.Refusals() {
		list.Refused = append(list.Refused, api.RefusedClient{Node: s.NodeID, Name: r.Name, Address: r.Network, Until: r.Until.UTC().Truncate(time.Second)})
	}
	return list
}

// chooser tells whether a connection is of a user and from a network; "" is any.
func chooser(name, address string) (func(c *api.Client) bool, error) {
	network := netip.Prefix{}
	if address != "" {
		var err error
		if network, err = limits.ParseNetwork(address); err != nil {
			return nil, errs.Invalid("address", address, "an IP address, or a network such as 10.2.0.0/16")
		}
	}
	return func(c *api.Client) bool {
		from, _ := netip.ParseAddrPort(c.Address)
		return (name == "" || name == c.Name) && (address == "" || network.Contains(from.Addr().Unmap()))
	}, nil
}

// RedirectClients has clients of this node, or of all, connect anew.
func (s *Service) RedirectClients(ctx context.Context, r *api.RedirectRequest) (*api.Redirected, error) {
	which, err := chooser(r.Name, r.Address)
	if err != nil {
		return nil, err
	}
	out := &api.Redirected{}
	for _, door := range s.Doors() {
		out.Clients += door.Redirect(which)
	}
	if r.Node == "" {
		askOthers(ctx, s, &api.RedirectClients, func(id string) *api.RedirectRequest {
			other := *r
			other.Node = id
			return &other
		}, func(a *api.Redirected) { out.Clients += a.Clients })
	}
	return out, nil
}

// RefuseClients refuses all requests of somebody for a time, on this node or on all.
func (s *Service) RefuseClients(ctx context.Context, r *api.RefuseRequest) (*api.ClientList, error) {
	which, err := chooser(r.Name, r.Address)
	switch {
	case err != nil:
		return nil, err
	case r.Name == "" && r.Address == "":
		return nil, errs.New(errs.InvalidArgument, "name, address: at least one is required to select the clients to reject").With(errs.Detail{Field: "name"})
	case r.For < 0 || time.Duration(r.For) > maxRefused:
		return nil, errs.Invalid("for", r.For, "0s to 24h")
	}

	s.Rates.Refuse(limits.Refusal{Name: r.Name, Network: r.Address, Until: time.Now().Add(time.Duration(r.For))})
	for _, door := range s.Doors() {
		if r.For > 0 {
			door.Redirect(which)
		}
	}
	if r.Node == "" {
		askOthers(ctx, s, &api.RefuseClients, func(id string) *api.RefuseRequest {
			other := *r
			other.Node = id
			return &other
		}, func(*api.ClientList) {})
	}
	return s.ListClients(ctx, &api.ClientsRequest{OnNode: r.OnNode})
}
