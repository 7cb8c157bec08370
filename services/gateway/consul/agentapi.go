package consul

import (
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"nekoq/naming/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// readBody decodes the body of a request.
func (r *request) readBody(out any) error {
	b, err := io.ReadAll(r.Body)
	if err == nil && len(b) > 0 {
		err = decode(b, out)
	}
	if err != nil {
		return errs.New(errs.InvalidArgument, "Request decode failed: %v", err).Wrap(err)
	}
	return nil
}

// registerService registers a service with its checks, in place of what the caller's agent has
// under that id.
func (s *Door) registerService(r *request) error {
	var reg registration
	if err := r.readBody(&reg); err != nil {
		return err
	}
	if _, err := s.area(r); err != nil {
		return err
	}
	id := cmp.Or(reg.ID, reg.Name)
	refs := s.refs(r.agent, id)
	var had *api.Instance
	for i := range refs {
		in, err := s.instanceAt(r, &refs[i])
		if err != nil {
			return err
		}
		had = cmp.Or(had, in)
	}

	spec, err := toSpec(&reg, r.agent, had)
	if err != nil {
		return err
	}
	if had != nil { // a service in maintenance stays there
		for _, c := range had.Results {
			if strings.HasPrefix(c.Name, maintenance) {
				spec.Checks = append(spec.Checks, c.Check)
			}
		}
	}
	if err := s.put(r, spec, id); err != nil {
		return err
	}

	// Under another name it was another service.
	for _, ref := range refs {
		if !strings.EqualFold(ref.Service, spec.Service) {
			if _, err := s.calls.deregister(r.Context(), &api.DeregisterRequest{Service: ref.Service, Area: ref.Area, ID: ref.ID}); err != nil {
				return err
			}
		}
	}
	return r.done()
}

// put registers an instance. It lives until it is deregistered, or by its ttl check.
func (s *Door) put(r *request, spec *api.Registration, id string) error {
	q := &api.RegisterRequest{Client: r.agent.client(id), Instances: []api.Registration{*spec}, Caller: r.agent.host}
	q.Forever = !slices.ContainsFunc(spec.Checks, func(c api.Check) bool { return c.Type == "ttl" && !strings.HasPrefix(c.Name, maintenance) })
	_, err := s.calls.register(r.Context(), q)
	return err
}

// registerAnew registers an instance again after change, with the results that its checks have.
func (s *Door) registerAnew(r *request, in *api.Instance, change func(spec *api.Registration, o *own) error) error {
	spec := &api.Registration{Service: in.Service, Area: in.Area, InstanceSpec: in.InstanceSpec}
	spec.Checks = nil
	for _, c := range in.Results {
		one := c.Check
		one.Initial = cmp.Or(c.Status, one.Initial)
		spec.Checks = append(spec.Checks, one)
	}

	o := readOwn(in.Data)
	if o == nil {
		return errs.New(errs.Conflict, "the instance %q was registered at another door", in.ID)
	}
	if o.Checks == nil {
		o.Checks = map[string]ownCheck{}
	}

	takeBackEdit(spec, in.Edited, o)
	if err := change(spec, o); err != nil {
		return err
	}

	spec.Data = o.encode()
	return s.put(r, spec, o.ID)
}

// takeBackEdit leaves out what an operator decided: it is put before the registration anyway.
func takeBackEdit(spec *api.Registration, e *api.Edit, o *own) {
	if e == nil {
		return
	}
	spec.Disabled, spec.Weight = false, nil
	if o.Weights != nil {
		w := float64(o.Weights.Passing)
		spec.Weight = &w
	}
	spec.Metadata = cloned(spec.Metadata)
	for name := range e.Metadata {
		delete(spec.Metadata, name)
	}
}

func (s *Door) deregisterService(r *request) error {
	refs := s.refs(r.agent, r.rest)
	if len(refs) == 0 {
		_, err := s.ownInstance(r, r.rest)
		return err
	}
	for _, ref := range refs {
		if _, err := s.calls.deregister(r.Context(), &api.DeregisterRequest{Service: ref.Service, Area: ref.Area, ID: ref.ID}); err != nil {
			return err
		}
	}
	return r.done()
}

// maintainService has a service take no requests for a while: it gets a check that is critical.
func (s *Door) maintainService(r *request) error {
	in, err := s.ownInstance(r, r.rest)
	if err != nil {
		return err
	}
	if err := s.maintain(r, in); err != nil {
		return err
	}
	return r.done()
}

func (s *Door) maintainAgent(r *request) error {
	all, err := s.ownInstances(r, "")
	if err != nil {
		return err
	}
	for _, in := range all {
		if err := s.maintain(r, in); err != nil {
			return err
		}
	}
	return r.done()
}

// longestTTL is how long the server lets a ttl check be silent at most.
const longestTTL = operation.Duration(24 * time.Hour)

func (s *Door) maintain(r *request, in *api.Instance) error {
	enable := r.get("enable")
	if enable != "true" && enable != "false" && (enable != "" || !r.has("enable")) {
		return errs.New(errs.InvalidArgument, "Missing value for enable: want true or false")
	}
	return s.registerAnew(r, in, func(spec *api.Registration, o *own) error {
		name := maintenance + o.ID
		spec.Checks = slices.DeleteFunc(spec.Checks, func(c api.Check) bool { return c.Name == name })
		delete(o.Checks, name)
		if enable != "false" {
			spec.Checks = append(spec.Checks, api.Check{Name: name, Type: "ttl", Interval: longestTTL, Initial: api.Critical})
			o.Checks[name] = ownCheck{Name: "Service Maintenance Mode", Notes: cmp.Or(r.get("reason"), "Maintenance mode is enabled for this service, but no reason was provided.")}
		}
		return nil
	})
}

// registerCheck adds a check to a service.
func (s *Door) registerCheck(r *request) error {
	var spec checkSpec
	if err := r.readBody(&spec); err != nil {
		return err
	}
	if spec.ServiceID == "" {
		return notServed("a check without ServiceID is one of the machine: checks belong to services")
	}
	spec.CheckID = cmp.Or(spec.ID, spec.CheckID, spec.Name)
	if spec.CheckID == "" {
		return errs.New(errs.InvalidArgument, "Missing check name: want Name or ID")
	}
	in, err := s.ownInstance(r, spec.ServiceID)
	if err != nil {
		return err
	}
	added, err := spec.toCheck(in)
	if err != nil {
		return err
	}

	err = s.registerAnew(r, in, func(reg *api.Registration, o *own) error {
		reg.Checks = slices.DeleteFunc(reg.Checks, func(c api.Check) bool { return c.Name == added.Name })
		reg.Checks = append(reg.Checks, added)
		o.Checks[added.Name] = ownCheck{Name: cmp.Or(spec.Name, added.Name), Notes: spec.Notes}
		return nil
	})
	if err != nil {
		return err
	}
	return r.done()
}

// checkedBy finds the service of the caller's agent that has a check. Usual ids say whose they
// are: service:ID, or service:ID:2 for one of several.
func (s *Door) checkedBy(r *request, id string) (*api.Instance, error) {
	has := func(in *api.Instance) bool {
		return slices.ContainsFunc(in.Results, func(c api.CheckResult) bool { return c.Name == id })
	}

	if of, ok := strings.CutPrefix(id, "service:"); ok {
		for _, ref := range s.refs(r.agent, of) {
			if in, err := s.instanceAt(r, &ref); err != nil || in != nil && has(in) {
				return in, err
			}
		}
	}

	all, err := s.visibleInstances(r)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all, has); i >= 0 {
		return all[i], nil
	}

	// Clients register again when they read this code.
	return nil, errs.New(errs.NotFound, "Unknown check ID %q. Ensure that the check ID is passed, not the check name. It belongs to the machine %s: name another one with the header %s",
		id, r.agent.name, AgentHeader)
}

func (s *Door) deregisterCheck(r *request) error {
	in, err := s.checkedBy(r, r.rest)
	if err != nil {
		return err
	}
	err = s.registerAnew(r, in, func(reg *api.Registration, o *own) error {
		reg.Checks = slices.DeleteFunc(reg.Checks, func(c api.Check) bool { return c.Name == r.rest })
		delete(o.Checks, r.rest)
		return nil
	})
	if err != nil {
		return err
	}
	return r.done()
}

func reportStatus(status string) handler {
	return func(s *Door, r *request) error { return s.report(r, status, r.get("note")) }
}

func (s *Door) updateCheck(r *request) error {
	var body struct{ Status, Output string }
	if err := r.readBody(&body); err != nil {
		return err
	}
	switch body.Status {
	case api.Passing, api.Warning, api.Critical:
		return s.report(r, body.Status, body.Output)
	}
	return errs.New(errs.InvalidArgument, "Invalid check status: %q: want passing, warning or critical", body.Status)
}

// report takes the result of a ttl check, on any node.
func (s *Door) report(r *request, status, output string) error {
	in, err := s.checkedBy(r, r.rest)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(in.Results, func(c api.CheckResult) bool { return c.Name == r.rest })
	if in.Results[i].Type != "ttl" {
		return errs.New(errs.Conflict, "CheckID %q does not have associated TTL: the server makes it by itself", r.rest)
	}
	_, err = s.calls.report(r.Context(), &api.ReportRequest{Service: in.Service, Area: in.Area, ID: in.ID, Check: r.rest, Status: status, Output: output})
	if err != nil {
		return err
	}
	return r.done()
}

// agentServices gives the services of the caller's agent, by id.
func (s *Door) agentServices(r *request) error {
	all, err := s.visibleInstances(r)
	if err != nil {
		return err
	}
	list := make([]*service, len(all))
	for i, in := range all {
		e := s.toEntry(in)
		list[i] = e.Service
		list[i].Datacenter = e.Node.Datacenter
	}
	if list, err = filtered(r, list); err != nil {
		return err
	}
	out := map[string]*service{}
	for _, v := range list {
		out[v.ID] = v
	}
	return r.answer(1, out)
}

func (s *Door) agentService(r *request) error {
	in, err := s.ownInstance(r, r.rest)
	if err != nil {
		return err
	}
	e := s.toEntry(in)
	e.Service.Datacenter, e.Service.ContentHash = e.Node.Datacenter, in.Token
	r.w.Header().Set("X-Consul-ContentHash", in.Token)
	return r.answer(1, e.Service)
}

func (s *Door) agentChecks(r *request) error {
	all, err := s.visibleInstances(r)
	if err != nil {
		return err
	}
	list := []check{}
	for _, in := range all {
		e := s.toEntry(in)
		list = append(list, e.Checks[1:]...)
	}
	if list, err = filtered(r, list); err != nil {
		return err
	}
	out := map[string]check{}
	for _, c := range list {
		out[c.CheckID] = c
	}
	return r.answer(1, out)
}

// health is a service with its checks and the worst of them.
type health struct {
	AggregatedStatus string
	Service          *service
	Checks           []check
}

func (s *Door) healthOf(in *api.Instance) health {
	e := s.toEntry(in)
	out := health{AggregatedStatus: worstOf(e.Checks), Service: e.Service, Checks: e.Checks[1:]}
	if slices.ContainsFunc(e.Checks, func(c check) bool { return strings.HasPrefix(c.CheckID, maintenance) }) {
		out.AggregatedStatus = "maintenance"
	}
	return out
}

// statusCodes are those with which load balancers are told the health.
var statusCodes = map[string]int{api.Passing: http.StatusOK, api.Warning: http.StatusTooManyRequests}

func (r *request) answerHealth(status string, v any) error {
	r.writeHead(1)
	if r.get("format") == "text" {
		r.w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		r.w.WriteHeader(cmp.Or(statusCodes[status], http.StatusServiceUnavailable))
		_, err := io.WriteString(r.w, status)
		return err
	}
	r.w.Header().Set("Content-Type", "application/json")
	r.w.WriteHeader(cmp.Or(statusCodes[status], http.StatusServiceUnavailable))
	return json.NewEncoder(r.w).Encode(v)
}

func (s *Door) agentHealthByID(r *request) error {
	in, err := s.ownInstance(r, r.rest)
	if err != nil {
		return err
	}
	h := s.healthOf(in)
	return r.answerHealth(h.AggregatedStatus, h)
}

func (s *Door) agentHealthByName(r *request) error {
	all, err := s.ownInstances(r, r.rest)
	if err != nil {
		return err
	}

	list, worst := []health{}, api.Passing
	for _, in := range all {
		if !strings.EqualFold(in.Service, r.rest) {
			continue
		}
		h := s.healthOf(in)
		list = append(list, h)
		if h.AggregatedStatus == "maintenance" || worst != "maintenance" && isWorse(h.AggregatedStatus, worst) {
			worst = h.AggregatedStatus
		}
	}

	if len(list) == 0 {
		return errs.New(errs.NotFound, "ServiceName %q is not registered by the machine %s", r.rest, r.agent.name)
	}
	return r.answerHealth(worst, list)
}

// level of Consul's interface that the door speaks, for clients that look.
const consulVersion = "1.21.0"

func (s *Door) agentSelf(r *request) error {
	id := nodeID(r.agent.name)
	return r.answer(1, map[string]any{
		"Config": map[string]any{
			"Datacenter": s.cfg.Datacenter, "PrimaryDatacenter": s.cfg.Datacenter, "NodeName": r.agent.name, "NodeID": id,
			"Server": false, "Version": consulVersion, "VersionMetadata": "nekoq", "Revision": s.deps.Version,
		},
		"DebugConfig": map[string]any{"Datacenter": s.cfg.Datacenter, "NodeName": r.agent.name, "NodeID": id},
		"Member":      member{Name: r.agent.name, Addr: r.agent.host, Port: 8301, Tags: map[string]string{"dc": s.cfg.Datacenter, "role": "node", "id": id}, Status: 1},
		"Meta":        map[string]string{},
		"Stats":       map[string]any{},
	})
}

type member struct {
	Name   string
	Addr   string
	Port   int
	Tags   map[string]string
	Status int // 1 is alive
}

func (s *Door) agentMembers(r *request) error {
	out := []member{}
	for _, m := range s.deps.Members() {
		tags := map[string]string{"dc": s.cfg.Datacenter, "role": "consul", "id": nodeID(m.ID)}
		out = append(out, member{Name: m.ID, Addr: m.Address, Port: 8301, Tags: tags, Status: 1})
	}
	return r.answer(1, out)
}

// raftPort is the port that clients expect in addresses of servers.
const raftPort = ":8300"

func (s *Door) getLeader(r *request) error {
	for _, m := range s.deps.Members() {
		if m.Leads {
			return r.answer(1, m.Address+raftPort)
		}
	}
	return r.answer(1, "")
}

func (s *Door) listPeers(r *request) error {
	out := []string{}
	for _, m := range s.deps.Members() {
		out = append(out, m.Address+raftPort)
	}
	return r.answer(1, out)
}
