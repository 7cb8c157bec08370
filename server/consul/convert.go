package consul

import (
	"cmp"
	"math"
	"net/netip"
	"strings"
	"time"

	"nekoq/naming/api"
)

// toEntry tells an instance in Consul's words. It may have been registered at any door.
func (s *Door) toEntry(in *api.Instance) entry {
	o := readOwn(in.Data)
	if o == nil {
		o = &own{ID: in.ID, Address: first(in.Addresses), Host: first(in.Addresses)}
		o.Agent = nodeName(o.Host)
	}
	index := uint64(max(in.Registered.UnixMilli(), 1))

	n := &node{
		ID: nodeID(o.Agent), Node: o.Agent, Address: cmp.Or(o.Host, first(in.Addresses)), Datacenter: s.datacenter(in.Area),
		Meta: map[string]string{}, CreateIndex: index, ModifyIndex: index,
	}
	n.TaggedAddresses = map[string]string{"lan": n.Address, "wan": n.Address}
	for _, tag := range addressTags(n.Address) {
		n.TaggedAddresses[tag] = n.Address
	}
	if in.Zone != "" {
		n.Meta["zone"] = in.Zone
	}

	v := &service{
		ID: o.ID, Service: in.Service, Tags: append([]string{}, in.Tags...), Meta: cloned(in.Metadata), Port: in.Port, Address: o.Address,
		TaggedAddresses: notNil(o.Tagged), EnableTagOverride: o.Override, CreateIndex: index, ModifyIndex: index, Weights: weights{1, 1},
		Locality: o.Locality, Proxy: &proxy{}, Connect: &connect{},
	}
	for _, tag := range addressTags(v.Address) {
		if _, ok := v.TaggedAddresses[tag]; !ok {
			v.TaggedAddresses[tag] = serviceAddress{v.Address, v.Port}
		}
	}
	if in.Weight != nil {
		v.Weights.Passing = max(int(math.Round(*in.Weight)), 1)
	}
	if o.Weights != nil {
		v.Weights.Warning = o.Weights.Warning
		if in.Edited == nil || in.Edited.Weight == nil {
			v.Weights.Passing = max(o.Weights.Passing, 1) // it may be above api.MaxWeight
		}
	}
	for _, p := range in.Ports {
		v.Ports = append(v.Ports, servicePort{p.Name, p.Port, p.Name == o.Default || o.Default == "" && p.Port == in.Port})
	}
	return entry{Node: n, Service: v, Checks: toChecks(in, o, v, index)}
}

// addressTags returns the tagged addresses that Consul derives from an IP address.
func addressTags(address string) []string {
	switch ip, err := netip.ParseAddr(address); {
	case err != nil:
		return nil
	case ip.Unmap().Is4():
		return []string{"lan_ipv4", "wan_ipv4"}
	}
	return []string{"lan_ipv6", "wan_ipv6"}
}

func first(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return list[0]
}

// toChecks tells the health of an instance. Clients take the worst check for it, so one more is
// there when no check says what the instance is, such as when its client is silent.
func toChecks(in *api.Instance, o *own, v *service, index uint64) []check {
	of := check{Node: o.Agent, ServiceID: o.ID, ServiceName: v.Service, ServiceTags: v.Tags, CreateIndex: index, ModifyIndex: index}
	out := make([]check, 0, 2+len(in.Results))
	alive := of
	alive.CheckID, alive.Name, alive.Status, alive.Output = "serfHealth", "Serf Health Status", api.Passing, "Agent alive and reachable"
	alive.ServiceID, alive.ServiceName, alive.ServiceTags = "", "", []string{}
	out = append(out, alive)

	worst := api.Passing
	for _, r := range in.Results {
		c := of
		c.CheckID, c.Name, c.Status, c.Output, c.Type = r.Name, r.Name, cmp.Or(r.Status, api.Passing), r.Output, r.Type
		if said, ok := o.Checks[r.Name]; ok {
			c.Name, c.Notes = said.Name, said.Notes
			if r.Type != "ttl" && said.MaxOutput > 0 { // reports are cut when they arrive
				c.Output = strings.ToValidUTF8(c.Output[:min(len(c.Output), said.MaxOutput)], "")
			}
		}
		c.Definition = definition{Interval: time.Duration(r.Interval).String(), Timeout: time.Duration(r.Timeout).String()}
		switch r.Type {
		case "http":
			c.Definition.HTTP = r.Target
		case "tcp":
			c.Definition.TCP = r.Target
		case "grpc":
			c.Definition.GRPC = r.Target
		}
		if isMaintenance(r.Name) {
			c.Type, c.Output, c.Definition = "maintenance", "", definition{}
		}
		if r.Name == nodeMaintenance {
			c.ServiceID, c.ServiceName, c.ServiceTags = "", "", []string{}
		}
		if isWorse(c.Status, worst) {
			worst = c.Status
		}
		out = append(out, c)
	}

	if worst == in.Status {
		return out
	}
	for i := range out {
		if out[i].Type == "ttl" && isWorse(in.Status, worst) {
			out[i].Status, out[i].Output = in.Status, cmp.Or(in.Reason, out[i].Output)
			return out
		}
	}
	if isWorse(in.Status, worst) {
		c := of
		c.CheckID, c.Name, c.Status, c.Output = "nekoq:"+o.ID, "Health", in.Status, in.Reason
		out = append(out, c)
	}
	return out
}

var badness = map[string]int{api.Passing: 0, api.Warning: 1, api.Critical: 2}

func isWorse(a, b string) bool { return badness[a] > badness[b] }

func isStatus(text string) bool {
	_, ok := badness[text]
	return ok
}
