package consul

import (
	"cmp"
	"context"
	"crypto/sha1"
	"net"
	"net/netip"
	"slices"
	"strings"
	"uuid"

	"github.com/zeebo/xxh3"

	"nekoq/internal/ascii"
	"nekoq/naming/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// AgentHeader is the header that names a request's agent. It is for callers that cannot be distinguished
// by their address, such as those behind a proxy.
const AgentHeader = "X-NekoQ-Agent"

// agent is a virtual Consul agent. Consul runs an agent on every machine, and a service ID is unique only
// within its agent. With NekoQ all machines call the same few nodes, so each client address is treated as
// a separate agent.
type agent struct {
	name string // the node name in the catalog, such as 10-1-2-3
	host string // the caller's address
}

// resolveAgent sets r.agent from the caller's address and AgentHeader.
func (s *Door) resolveAgent(r *request) error {
	host := "127.0.0.1"
	if h, _, err := net.SplitHostPort(r.RemoteAddr); err == nil {
		host = h
	}
	if addr, err := netip.ParseAddr(host); err == nil {
		host = addr.Unmap().WithZone("").String()
	}

	r.agent = agent{name: nodeName(host), host: host}
	if name := r.Header.Get(AgentHeader); name != "" {
		if len(name) > 63 || !ascii.IsAlnumOr(name, "-_.") {
			return errs.Invalid(AgentHeader, name, "1 to 63 letters, digits, -, _ and .")
		}
		r.agent.name = nodeName(name)
	}
	return nil
}

// checkHost returns the host that replaces localhost in the checks of a service. That is normally the
// agent's address. A remote caller that names its agent is behind a proxy or a NAT, so the service's
// address is used instead.
func (a agent) checkHost(serviceAddress string) string {
	if ip, _ := netip.ParseAddr(a.host); a.name == nodeName(a.host) || ip.IsLoopback() {
		return a.host
	}
	return strings.Trim(cmp.Or(serviceAddress, a.host), "[]")
}

// lockAgent serializes the changes to the request's agent, because each reads a registration and then replaces it.
func (s *Door) lockAgent(r *request) (unlock func()) {
	mu := &s.agentLocks[xxh3.HashString(r.agent.name)%uint64(len(s.agentLocks))]
	mu.Lock()
	if s.deps.Lock == nil {
		return mu.Unlock
	}

	release := s.deps.Lock(r.Context(), r.agent.clientID(""))
	return func() {
		release()
		mu.Unlock()
	}
}

// nodeName returns the catalog name of a host. An IP address becomes a label that the DNS listener can
// decode: 10.1.2.3 becomes 10-1-2-3.
func nodeName(host string) string {
	if addr, err := netip.ParseAddr(host); err == nil {
		return strings.NewReplacer(".", "-", ":", "-").Replace(addr.String())
	}
	return host
}

var dnsNamespace = uuid.MustParse("6ba7b810-9dad-11d1-80b4-00c04fd430c8")

// nodeID derives the UUID of a catalog node from its name, so that all NekoQ nodes report the same ID.
// It is a version 5 UUID (RFC 9562).
func nodeID(name string) string {
	sum := sha1.Sum(append(dnsNamespace[:], name...))

	id := uuid.UUID(sum[:16])
	id[6] = id[6]&0x0f | 0x50 // the version
	id[8] = id[8]&0x3f | 0x80 // the variant
	return id.String()
}

// clientID returns the discovery client ID for the agent's service id. Each service is a separate client,
// so that its check does not keep other services alive.
func (a agent) clientID(id string) string { return "consul/" + a.name + "/" + id }

// instanceID returns the discovery instance ID for the agent's service id. It is unique across agents.
func (a agent) instanceID(id string) string { return id + "@" + a.name }

// agentInstanceRefs returns references to the instances that the caller's agent has in the request's
// area: those with the service ID id, or all if id is empty.
func (s *Door) agentInstanceRefs(r *request, id string) []api.RegisteredInstance {
	all := s.deps.Clients(r.agent.clientID(id), id != "")
	return slices.DeleteFunc(all, func(ref api.RegisteredInstance) bool { return ref.Area != cmp.Or(r.area, defaultArea) })
}

// findAgentInstance returns the instance that the caller's agent registered under a service ID, or nil.
func (s *Door) findAgentInstance(r *request, id string) (*api.Instance, error) {
	for _, ref := range s.agentInstanceRefs(r, id) {
		if in, err := s.loadInstance(r, &ref); in != nil || err != nil {
			return in, err
		}
	}
	return nil, nil
}

// requireAgentInstance is like findAgentInstance, but returns a NotFound error instead of nil.
func (s *Door) requireAgentInstance(r *request, id string) (*api.Instance, error) {
	in, err := s.findAgentInstance(r, id)
	if in == nil && err == nil {
		err = unknownService(r, id)
	}
	return in, err
}

func unknownService(r *request, id string) error {
	return errs.New(errs.NotFound,
		"Unknown service ID %q. Ensure that the service ID is passed, not the service name. This request is for agent %s; select another with the header %s",
		id, r.agent.name, AgentHeader)
}

// queryInstance takes Deps.Instance through the gate, with the limits and permissions of a query.
var queryInstance = operation.Call[api.RegisteredInstance, api.Instances]{
	Name: api.Query.Name, Method: api.Query.Method, Effect: operation.Read,
	NativeOnly: "it is on no port: only the Consul listener calls it",
	Needs:      func(ref *api.RegisteredInstance) []auth.Demand { return api.Query.Needs(queryFor(ref)) },
}

func queryFor(ref *api.RegisteredInstance) *api.QueryRequest {
	return &api.QueryRequest{Service: ref.Service, Filter: api.Filter{Area: ref.Area, Exact: true, Disabled: true}}
}

// bindQueryInstance returns a query whose response includes the given instance, if it exists.
func (s *Door) bindQueryInstance() call[api.RegisteredInstance, api.Instances] {
	if s.deps.Instance == nil {
		return func(ctx context.Context, ref *api.RegisteredInstance) (*api.Instances, error) {
			return s.calls.query(ctx, queryFor(ref))
		}
	}

	op := queryInstance.Do(func(ctx context.Context, ref *api.RegisteredInstance) (*api.Instances, error) {
		in, err := s.deps.Instance(ctx, ref)
		if in == nil {
			return &api.Instances{}, err
		}
		return &api.Instances{Instances: []api.Instance{*in}}, nil
	})
	return bindCall(s.deps.Gate, &queryInstance, []*operation.Operation{op}, s.cfg.RequestTimeout)
}

// loadInstance returns the instance that ref names, or nil if it no longer exists.
func (s *Door) loadInstance(r *request, ref *api.RegisteredInstance) (*api.Instance, error) {
	found, err := s.queryInstance(r.Context(), ref)
	if err != nil {
		return nil, err
	}
	for i := range found.Instances {
		if found.Instances[i].ID == ref.ID {
			return &found.Instances[i], nil
		}
	}
	return nil, nil
}

func isDenied(err error) bool {
	return errs.Has(err, errs.Forbidden) || errs.Has(err, errs.Unauthenticated)
}

// visibleInstances returns the instances of the caller's agent, without those that the caller may not read.
func (s *Door) visibleInstances(r *request) (out []*api.Instance, err error) {
	for _, ref := range s.agentInstanceRefs(r, "") {
		in, err := s.loadInstance(r, &ref)
		if err != nil && !isDenied(err) {
			return nil, err
		}
		if in != nil {
			out = append(out, in)
		}
	}
	return out, nil
}

// agentInstances returns the instances of the caller's agent with the given service name, or all if name
// is empty. It fails if the caller may not read one of them.
func (s *Door) agentInstances(r *request, name string) (out []*api.Instance, err error) {
	for _, ref := range s.agentInstanceRefs(r, "") {
		if name != "" && !strings.EqualFold(ref.Service, name) {
			continue
		}

		in, err := s.loadInstance(r, &ref)
		if err != nil {
			return nil, err
		}
		if in != nil {
			out = append(out, in)
		}
	}
	return out, nil
}
