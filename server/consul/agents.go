package consul

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/uuid"
	"github.com/zeebo/xxh3"

	"nekoq/naming/api"
	"nekoq/services/errs"
)

// AgentHeader names the agent that a request is for, where the address of the caller doesn't tell
// the machines apart, such as behind a proxy.
const AgentHeader = "X-NekoQ-Agent"

// agent is what stands in for a Consul agent. There is one on each machine of a Consul cluster,
// and ids of services are unique on their agent only. Here all machines ask the same few nodes, so
// that each caller's address is an agent of its own.
type agent struct {
	name string // as a node of the catalogue, such as 10-1-2-3
	host string // its address
}

// identify finds out whose agent the request is for.
func (s *Door) identify(r *request) error {
	host := "127.0.0.1"
	if h, _, err := net.SplitHostPort(r.RemoteAddr); err == nil {
		host = h
	}
	if addr, err := netip.ParseAddr(host); err == nil {
		host = addr.Unmap().WithZone("").String()
	}

	r.agent = agent{name: nodeName(host), host: host}
	if name := r.Header.Get(AgentHeader); name != "" {
		if len(name) > 63 || strings.ContainsFunc(name, func(c rune) bool {
			return c != '-' && c != '_' && c != '.' && (c < '0' || c > '9') && (c < 'a' || c > 'z') && (c < 'A' || c > 'Z')
		}) {
			return errs.Invalid(AgentHeader, name, "1 to 63 letters, digits, -, _ and .")
		}
		r.agent.name = nodeName(name)
	}
	return nil
}

// machine returns the host that the checks of a service call localhost. A caller that names its agent
// is behind a proxy or a NAT, so the address of the service says more than its own.
func (a agent) machine(serviceAddress string) string {
	if ip, _ := netip.ParseAddr(a.host); a.name == nodeName(a.host) || ip.IsLoopback() {
		return a.host
	}
	return strings.Trim(cmp.Or(serviceAddress, a.host), "[]")
}

// lock serializes the changes of an agent on this node, each of which reads a registration and replaces it.
func (s *Door) lock(a agent) (unlock func()) {
	mu := &s.agentLocks[xxh3.HashString(a.name)%uint64(len(s.agentLocks))]
	mu.Lock()
	return mu.Unlock
}

// nodeName gives the name of a machine. One that is only known by its address has one that the
// DNS door can read: 10-1-2-3 is 10.1.2.3.
func nodeName(host string) string {
	if addr, err := netip.ParseAddr(host); err == nil {
		return strings.NewReplacer(".", "-", ":", "-").Replace(addr.String())
	}
	return host
}

// nodeID gives a machine an id that is the same on every node.
func nodeID(name string) string { return uuid.NewSHA1(uuid.NameSpaceDNS, []byte(name)).String() }

// client is the id under which discovery knows a service of an agent. Each is a client of its own,
// so that the check of one doesn't keep others alive.
func (a agent) client(id string) string { return "consul/" + a.name + "/" + id }

// instanceID is the id of the instance, unique over all agents.
func (a agent) instanceID(id string) string { return id + "@" + a.name }

// refs names the services of the caller's agent in the request's area: that of an id, or all for "".
func (s *Door) refs(r *request, id string) []api.RegisteredInstance {
	all := s.deps.Clients(r.agent.client(id), id != "")
	return slices.DeleteFunc(all, func(ref api.RegisteredInstance) bool { return ref.Area != cmp.Or(r.area, defaultArea) })
}

// findOwn returns a service that the caller's agent has registered, nil for none.
func (s *Door) findOwn(r *request, id string) (*api.Instance, error) {
	for _, ref := range s.refs(r, id) {
		if in, err := s.instanceAt(r, &ref); in != nil || err != nil {
			return in, err
		}
	}
	return nil, nil
}

// ownInstance is findOwn for a service that must exist.
func (s *Door) ownInstance(r *request, id string) (*api.Instance, error) {
	in, err := s.findOwn(r, id)
	if in == nil && err == nil {
		err = unknownService(r, id)
	}
	return in, err
}

func unknownService(r *request, id string) error {
	return errs.New(errs.NotFound, "Unknown service ID %q. Ensure that the service ID is passed, not the service name. This request is for agent %s; select another with the header %s",
		id, r.agent.name, AgentHeader)
}

// instanceAt gives an instance by its name, nil when it is gone.
func (s *Door) instanceAt(r *request, ref *api.RegisteredInstance) (*api.Instance, error) {
	found, err := s.calls.query(r.Context(), &api.QueryRequest{Service: ref.Service, Filter: api.Filter{Area: ref.Area, Exact: true, Disabled: true}})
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

func isRefusal(err error) bool {
	return errs.Has(err, errs.Forbidden) || errs.Has(err, errs.Unauthenticated)
}

// visibleInstances gives the services of the caller's agent that the caller may read.
func (s *Door) visibleInstances(r *request) (out []*api.Instance, err error) {
	for _, ref := range s.refs(r, "") {
		in, err := s.instanceAt(r, &ref)
		if err != nil && !isRefusal(err) {
			return nil, err
		}
		if in != nil {
			out = append(out, in)
		}
	}
	return out, nil
}

// ownInstances gives the services of the caller's agent that have a name, or all for "". The caller
// must be allowed to read each.
func (s *Door) ownInstances(r *request, name string) (out []*api.Instance, err error) {
	for _, ref := range s.refs(r, "") {
		if name != "" && !strings.EqualFold(ref.Service, name) {
			continue
		}

		in, err := s.instanceAt(r, &ref)
		if err != nil {
			return nil, err
		}
		if in != nil {
			out = append(out, in)
		}
	}
	return out, nil
}
