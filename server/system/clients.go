package system

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/limits"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
)

// Connections is implemented by listeners that keep long-lived client connections.
type Connections interface {
	// Clients returns the connected clients.
	Clients() []api.Client
	// Redirect makes the matching clients reconnect, and returns their number.
	Redirect(match func(c *api.Client) bool) int
}

// maxRejectDuration limits how long RefuseClients can block a client. A longer block requires a setting.
const maxRejectDuration = 24 * time.Hour

// maxListedClients limits how many clients of one listener are listed, unless a request asks for all.
const maxListedClients = 1000

// ListClients returns the connected and the blocked clients: of this node if req names it, and of all
// nodes otherwise.
func (s *Service) ListClients(ctx context.Context, req *api.ClientsRequest) (*api.ClientList, error) {
	list := s.localClients()
	if !req.All {
		truncateClients(list)
	}

	if req.Node == "" {
		callPeers(ctx, s, &api.GetClients, func(id string) *api.ClientsRequest {
			return &api.ClientsRequest{OnNode: operation.OnNode{Node: id}, All: req.All}
		}, func(resp *api.ClientList) {
			list.Clients, list.Refused = append(list.Clients, resp.Clients...), append(list.Refused, resp.Refused...)
			list.Truncated = list.Truncated || resp.Truncated
		})
	}
	slices.SortStableFunc(list.Clients, func(a, b api.Client) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Door, b.Door), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Address, b.Address))
	})
	return list, nil
}

func (s *Service) localClients() *api.ClientList {
	list := &api.ClientList{Clients: []api.Client{}, Refused: []api.RefusedClient{}}
	for _, listener := range s.Doors() {
		list.Clients = append(list.Clients, listener.Clients()...)
	}
	list.Clients = append(list.Clients, s.httpClients()...)
	for i := range list.Clients {
		list.Clients[i].Node = s.NodeID
	}
	for _, r := range s.Rates.Refusals() {
		list.Refused = append(list.Refused, api.RefusedClient{
			Node:    s.NodeID,
			Name:    r.Name,
			Address: r.Network,
			Until:   r.Until.UTC().Truncate(time.Second),
		})
	}
	return list
}

// truncateClients keeps the first maxListedClients of each listener.
func truncateClients(list *api.ClientList) {
	total := len(list.Clients)
	seen := map[string]int{}
	list.Clients = slices.DeleteFunc(list.Clients, func(c api.Client) bool {
		seen[c.Door]++
		return seen[c.Door] > maxListedClients
	})
	list.Truncated = len(list.Clients) < total
}

// httpClients returns the clients of the HTTP listeners. Those that hold the most come first.
func (s *Service) httpClients() (clients []api.Client) {
	for _, c := range s.Inbound.HTTPClients() {
		clients = append(clients, api.Client{
			Door: c.Listener, Name: c.Name, Address: c.Host, Since: c.Since.UTC().Truncate(time.Second),
			Connections: c.Connections, Waiting: c.Waiting,
		})
	}
	return clients
}

// newClientMatcher returns a function that reports whether a client has the given user name and connects
// from the given address or network. An empty argument matches all clients.
func newClientMatcher(name, address string) (func(c *api.Client) bool, error) {
	network := netip.Prefix{}
	if address != "" {
		var err error
		if network, err = limits.ParseNetwork(address); err != nil {
			return nil, errs.Invalid("address", address, "an IP address, or a network such as 10.2.0.0/16")
		}
	}
	return func(c *api.Client) bool {
		remote, _ := netip.ParseAddrPort(c.Address)
		return (name == "" || name == c.Name) && (address == "" || network.Contains(remote.Addr().Unmap()))
	}, nil
}

// newConnectionMatcher is newClientMatcher for an address that may have a port, which selects one connection.
func newConnectionMatcher(name, address string) (func(c *api.Client) bool, error) {
	wanted, err := netip.ParseAddrPort(address)
	if err != nil {
		return newClientMatcher(name, address)
	}

	return func(c *api.Client) bool {
		remote, _ := netip.ParseAddrPort(c.Address)
		return remote == wanted && (name == "" || name == c.Name)
	}, nil
}

// RedirectClients makes the matching clients reconnect: on this node if req names it, and on all nodes otherwise.
func (s *Service) RedirectClients(ctx context.Context, req *api.RedirectRequest) (*api.Redirected, error) {
	match, err := newConnectionMatcher(req.Name, req.Address)
	if err != nil {
		return nil, err
	}
	out := &api.Redirected{}
	for _, listener := range s.Doors() {
		out.Clients += listener.Redirect(match)
	}
	if req.Node == "" {
		callPeers(ctx, s, &api.RedirectClients, func(id string) *api.RedirectRequest {
			peerReq := *req
			peerReq.Node = id
			return &peerReq
		}, func(resp *api.Redirected) { out.Clients += resp.Clients })
	}
	return out, nil
}

// RefuseClients rejects all requests of the matching clients for the duration req.For, and ends their
// connections and waiting requests. It applies to this node if req names it, and to all nodes otherwise.
func (s *Service) RefuseClients(ctx context.Context, req *api.RefuseRequest) (*api.ClientList, error) {
	match, err := newClientMatcher(req.Name, req.Address)
	switch {
	case err != nil:
		return nil, err
	case req.Name == "" && req.Address == "":
		return nil, errs.New(errs.InvalidArgument, "name, address: at least one is required to select the clients to reject").
			With(errs.Detail{Field: "name"})
	case req.For < 0 || time.Duration(req.For) > maxRejectDuration:
		return nil, errs.Invalid("for", req.For, "0s to 24h")
	}

	s.Rates.Refuse(limits.Refusal{Name: req.Name, Network: req.Address, Until: time.Now().Add(time.Duration(req.For))})
	if req.For > 0 {
		s.disconnect(ctx, match)
	}
	if req.Node == "" {
		callPeers(ctx, s, &api.RefuseClients, func(id string) *api.RefuseRequest {
			peerReq := *req
			peerReq.Node = id
			return &peerReq
		}, func(*api.ClientList) {})
	}
	return s.ListClients(ctx, &api.ClientsRequest{OnNode: req.OnNode})
}

// disconnect ends the connections of the matching clients. Each listener first says so in its own protocol. That
// lets waiting requests go on, so the sockets are closed afterwards, except the one on which the caller waits.
func (s *Service) disconnect(ctx context.Context, match func(c *api.Client) bool) {
	for _, listener := range s.Doors() {
		listener.Redirect(match)
	}

	caller := auth.FromContext(ctx)
	s.Inbound.Disconnect(ctx, func(name, addr string) bool {
		return addr != caller.Addr && match(&api.Client{Name: name, Address: addr})
	})
}
