package consul

import (
	"cmp"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"nekoq/naming/api"
	"nekoq/services/errs"
)

// agentView returns a service in the form of the agent routes.
func agentView(e *entry) *service {
	v := *e.Service
	v.Datacenter, v.Proxy, v.Connect = e.Node.Datacenter, nil, nil
	return &v
}

// agentServices responds with the services of the caller's agent, keyed by ID.
func (s *Door) agentServices(r *request) error {
	all, err := s.visibleInstances(r)
	if err != nil {
		return err
	}
	list := make([]*service, len(all))
	for i, in := range all {
		e := s.toEntry(in)
		list[i] = agentView(&e)
	}
	if list, err = applyFilter(r, list); err != nil {
		return err
	}
	out := map[string]*service{}
	for _, v := range list {
		out[v.ID] = v
	}
	return r.respond(noIndex, out)
}

// agentService responds with one service. With the parameter hash, it blocks until the service's content
// hash differs.
func (s *Door) agentService(r *request) error {
	_, timeout := s.blockingParams(r)
	return s.poll(r, timeout, func(final bool) (bool, error) {
		in, err := s.findAgentInstance(r, r.pathArg)
		if in == nil && err == nil {
			err = errs.New(errs.NotFound, "unknown service ID: %s", r.pathArg)
		}
		if err != nil {
			return false, err
		}
		e := s.toEntry(in)
		v := agentView(&e)
		v.CreateIndex, v.ModifyIndex = 0, 0 // keep them out of the hash
		b, err := encode(v, false /* pretty */)
		if err != nil {
			return false, err
		}

		v.ContentHash = strconv.FormatUint(xxh3.Hash(b), 16)
		if v.ContentHash != r.get("hash") || final {
			r.w.Header().Set("X-Consul-ContentHash", v.ContentHash)
			return true, r.respond(noIndex, v)
		}
		return false, nil
	})
}

func (s *Door) agentChecks(r *request) error {
	all, err := s.visibleInstances(r)
	if err != nil {
		return err
	}
	list := []check{}
	for _, in := range all {
		e := s.toEntry(in)
		list = append(list, e.agentChecks()...)
	}
	if list, err = applyFilter(r, list); err != nil {
		return err
	}
	out := map[string]check{}
	for _, c := range list {
		out[c.CheckID] = c
	}
	return r.respond(noIndex, out)
}

// serviceHealth is a service with its checks and their worst status.
type serviceHealth struct {
	AggregatedStatus string
	Service          *service
	Checks           []check
}

func (s *Door) healthOf(in *api.Instance) serviceHealth {
	e := s.toEntry(in)
	out := serviceHealth{AggregatedStatus: worstStatus(e.Checks), Service: agentView(&e), Checks: e.agentChecks()}
	if slices.ContainsFunc(e.Checks, func(c check) bool { return isMaintenance(c.CheckID) }) {
		out.AggregatedStatus = "maintenance"
	}
	return out
}

// healthStatusCodes maps a health status to the HTTP status that load balancers read. Any other health status is 503.
var healthStatusCodes = map[string]int{api.Passing: http.StatusOK, api.Warning: http.StatusTooManyRequests}

func (r *request) respondHealth(status string, v any) error {
	code := cmp.Or(healthStatusCodes[status], http.StatusServiceUnavailable)
	if r.get("format") == "text" || (r.get("format") == "" && strings.HasPrefix(r.Header.Get("Accept"), "text/plain")) {
		r.setQueryHeaders(noIndex)
		r.w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		r.w.WriteHeader(code)
		_, err := io.WriteString(r.w, status)
		return err
	}
	return r.respondWithStatus(code, noIndex, v)
}

func (s *Door) agentHealthByID(r *request) error {
	in, err := s.requireAgentInstance(r, r.pathArg)
	if err != nil {
		return err
	}
	h := s.healthOf(in)
	return r.respondHealth(h.AggregatedStatus, h)
}

func (s *Door) agentHealthByName(r *request) error {
	all, err := s.agentInstances(r, r.pathArg)
	if err != nil {
		return err
	}

	list, worst := []serviceHealth{}, api.Passing
	for _, in := range all {
		h := s.healthOf(in)
		list = append(list, h)
		if h.AggregatedStatus == "maintenance" || (worst != "maintenance" && isWorse(h.AggregatedStatus, worst)) {
			worst = h.AggregatedStatus
		}
	}

	if len(list) == 0 {
		return errs.New(errs.NotFound, "ServiceName %q is not registered by agent %s", r.pathArg, r.agent.name)
	}
	return r.respondHealth(worst, list)
}

// consulVersion is the Consul version that the listener reports to clients.
const consulVersion = "1.21.0"

func (s *Door) agentSelf(r *request) error {
	id := nodeID(r.agent.name)
	return r.respond(noIndex, map[string]any{
		"Config": map[string]any{
			"Datacenter": s.cfg.Datacenter, "PrimaryDatacenter": s.cfg.Datacenter, "NodeName": r.agent.name, "NodeID": id,
			"Server": false, "Version": consulVersion, "VersionMetadata": "nekoq", "Revision": s.deps.Version,
			"SessionTTLMin": minSessionTTL, // Patroni reads it after "Invalid Session TTL"
		},
		"DebugConfig": map[string]any{"Datacenter": s.cfg.Datacenter, "NodeName": r.agent.name, "NodeID": id},
		"Member": member{
			Name:   r.agent.name,
			Addr:   r.agent.host,
			Port:   8301,
			Tags:   map[string]string{"dc": s.cfg.Datacenter, "role": "node", "id": id},
			Status: memberAlive,
		},
		"Meta":  map[string]string{},
		"Stats": map[string]any{},
	})
}

type member struct {
	Name   string
	Addr   string
	Port   int
	Tags   map[string]string
	Status int
}

// Values of member.Status.
const (
	memberAlive  = 1
	memberFailed = 4
)

func (s *Door) agentMembers(r *request) error {
	out := []member{}
	for _, m := range s.deps.Members() {
		tags := map[string]string{"dc": s.cfg.Datacenter, "role": "consul", "id": nodeID(m.ID)}
		if m.ReadReplica {
			tags["read_replica"] = "1"
		}
		info := member{Name: m.ID, Addr: m.Address, Port: 8301, Tags: tags, Status: memberAlive}
		if m.Failed {
			info.Status = memberFailed
		}
		if r.flag("wan") {
			info.Name, info.Port = m.ID+"."+s.cfg.Datacenter, 8302
		}
		out = append(out, info)
	}

	out, err := applyFilter(r, out)
	if err != nil {
		return err
	}
	return r.respond(noIndex, out)
}

// raftAddress returns the member's address with the port that clients expect of a server.
func (m Member) raftAddress() string { return net.JoinHostPort(m.Address, "8300") }

func (s *Door) getLeader(r *request) error {
	for _, m := range s.deps.Members() {
		if m.Leads {
			return r.respond(noIndex, m.raftAddress())
		}
	}
	return r.respond(noIndex, "")
}

func (s *Door) listPeers(r *request) error {
	out := []string{}
	for _, m := range s.deps.Members() {
		if !m.ReadReplica { // clients compute the quorum from this list
			out = append(out, m.raftAddress())
		}
	}
	return r.respond(noIndex, out)
}
