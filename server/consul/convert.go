package consul

import (
	"cmp"
	"math"
	"net/netip"
	"strings"
	"time"

	"nekoq/naming/api"
)

// toEntry converts an instance to Consul's format. The instance may have been registered through any API.
func (s *Door) toEntry(in *api.Instance) entry {
	data := decodeConsulData(in)
	if data == nil {
		data = &consulData{ID: in.ID, Address: first(in.Addresses), Host: first(in.Addresses)}
		data.Agent = nodeName(data.Host)
	} else if data.Host == "" && data.External == nil {
		data.Host = first(in.Addresses)
	}
	index := max(indexAt(in.Registered), 1) // for what has no stamp

	n := data.toNode()
	n.Datacenter, n.CreateIndex, n.ModifyIndex = s.datacenter(in.Area), cmp.Or(n.stamp.Create, agentIndex), cmp.Or(n.stamp.Modify, agentIndex)
	if in.Zone != "" {
		n.Meta["zone"] = in.Zone
	}

	svc := &service{
		ID: data.ID, Service: in.Service, Tags: append([]string{}, in.Tags...),
		Meta: cloneNotNil(in.Metadata), Port: in.Port, Address: data.Address,
		TaggedAddresses: notNil(data.Tagged), EnableTagOverride: data.Override, Weights: weights{1, 1},
		CreateIndex: cmp.Or(data.Stamp.Create, index), ModifyIndex: cmp.Or(data.Stamp.Modify, index),
		Locality: data.Locality, Proxy: &proxy{}, Connect: &connect{},
	}
	for _, tag := range addressTags(svc.Address) {
		if _, ok := svc.TaggedAddresses[tag]; !ok && data.External == nil {
			svc.TaggedAddresses[tag] = serviceAddress{svc.Address, svc.Port}
		}
	}
	if in.Weight != nil {
		svc.Weights.Passing = max(int(math.Round(*in.Weight)), 1)
	}
	if data.Weights != nil {
		svc.Weights.Warning = data.Weights.Warning
		if in.Edited == nil || in.Edited.Weight == nil {
			svc.Weights.Passing = max(data.Weights.Passing, 1) // Consul's weight may exceed api.MaxWeight
		}
	}
	for _, p := range in.Ports {
		svc.Ports = append(svc.Ports, servicePort{p.Name, p.Port, p.Name == data.Default || (data.Default == "" && p.Port == in.Port)})
	}
	return entry{Node: n, Service: svc, Checks: toChecks(in, data, svc, index), nodeSource: sourceOfNode(in, data)}
}

// sourceOfNode ranks how far an instance can be believed about its catalog node. The lowest rank is the best.
func sourceOfNode(in *api.Instance, data *consulData) int {
	switch {
	case data.External != nil && in.Service == nodeService:
		return 0
	case data.External != nil:
		return 1 // a copy of the node
	case data.Agent != data.Host && data.Agent == nodeName(data.Host):
		return 2 // the node is named after its IP address
	}
	return 3 // the caller chose the name
}

// toNode returns the catalog node of an instance, without its datacenter and indexes.
func (c *consulData) toNode() *node {
	n := &node{Node: c.Agent, Address: c.Host, Meta: notNil(c.NodeMeta)}
	if x := c.External; x != nil {
		n.ID, n.TaggedAddresses, n.Locality, n.stamp = x.NodeID, notNil(x.Tagged), x.Locality, x.Stamp
		return n
	}

	n.ID, n.TaggedAddresses = nodeID(c.Agent), map[string]string{"lan": n.Address, "wan": n.Address}
	for _, tag := range addressTags(n.Address) {
		n.TaggedAddresses[tag] = n.Address
	}
	return n
}

// agentIndex is the CreateIndex and ModifyIndex of an agent's node and its checks. They are derived
// from each of its instances, and must look the same in all of them.
const agentIndex = 1

// modifyIndex returns the highest ModifyIndex in the entry.
func (e *entry) modifyIndex() uint64 {
	index := max(e.Node.ModifyIndex, e.Service.ModifyIndex)
	for i := range e.Checks {
		index = max(index, e.Checks[i].ModifyIndex)
	}
	return index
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

// toChecks returns the Consul checks of an instance, starting with fixedChecks. Clients derive an
// instance's health from its worst check. If the instance is less healthy than all its checks, for
// example after missed heartbeats, its status is put on its first TTL check or, without one, on an extra
// check.
func toChecks(in *api.Instance, data *consulData, svc *service, index uint64) []check {
	base := check{
		Node:        data.Agent,
		ServiceID:   data.ID,
		ServiceName: svc.Service,
		ServiceTags: svc.Tags,
		CreateIndex: index,
		ModifyIndex: index,
	}
	out := fixedChecks(data, base)

	for _, r := range in.Results {
		if data.External != nil && r.Type == api.StaticCheck {
			continue
		}
		c := base
		c.CheckID, c.Name, c.Status, c.Output, c.Type = r.Name, r.Name, cmp.Or(r.Status, api.Passing), r.Output, r.Type
		if meta, ok := data.Checks[r.Name]; ok {
			c.Name, c.Notes = meta.Name, meta.Notes
			c.CreateIndex, c.ModifyIndex = cmp.Or(meta.Stamp.Create, index), cmp.Or(meta.Stamp.Modify, index)
			if r.Type != "ttl" && meta.MaxOutput > 0 { // the output of a TTL check is truncated when it is reported
				c.Output = strings.ToValidUTF8(c.Output[:min(len(c.Output), meta.MaxOutput)], "")
			}
		}
		c.ModifyIndex = max(c.ModifyIndex, indexAt(r.Since)+1) // a result may arrive in the millisecond of the registration
		c.Definition = checkDetails{Interval: durationText(time.Duration(r.Interval).String()), Timeout: durationText(time.Duration(r.Timeout).String())}
		switch r.Type {
		case "http":
			c.Definition.HTTP = r.Target
		case "tcp":
			c.Definition.TCP = r.Target
		case "grpc":
			c.Definition.GRPC = r.Target
		}
		if isMaintenance(r.Name) {
			c.Type, c.Output, c.Definition = "maintenance", "", checkDetails{}
		}
		if r.Name == nodeMaintenance && data.External == nil {
			c.CreateIndex, c.ModifyIndex = agentIndex, agentIndex
			c.ServiceID, c.ServiceName, c.ServiceTags = "", "", []string{}
		}
		out = append(out, c)
	}

	if !isWorse(in.Status, worstStatus(out)) {
		return out
	}
	for i := range out {
		if out[i].Type == "ttl" {
			out[i].Status, out[i].Output = in.Status, cmp.Or(in.Reason, out[i].Output)
			return out
		}
	}

	c := base
	c.CheckID, c.Name, c.Status, c.Output = "nekoq:"+data.ID, "Health", in.Status, in.Reason
	return append(out, c)
}

// serfHealth is the check that the node of every agent has.
var serfHealth = staticCheck{CheckID: "serfHealth", Name: "Serf Health Status", Status: api.Passing, Output: "Agent alive and reachable"}

// fixedChecks returns the checks of an external instance, or else serfHealth. base has the fields that
// all checks of the service share.
func fixedChecks(data *consulData, base check) []check {
	list := []storedCheck{{staticCheck: serfHealth}}
	if data.External != nil {
		list = data.External.Checks
	}

	out := make([]check, 0, len(list)+len(data.Checks))
	for _, x := range list {
		c := base
		c.CheckID, c.Name, c.Status, c.Notes, c.Output, c.Type, c.Definition = x.CheckID, x.Name, x.Status, x.Notes, x.Output, x.Type, x.Definition
		c.CreateIndex, c.ModifyIndex = cmp.Or(x.Stamp.Create, agentIndex), cmp.Or(x.Stamp.Modify, agentIndex)
		if x.ServiceID == "" {
			c.ServiceID, c.ServiceName, c.ServiceTags = "", "", []string{}
		}
		out = append(out, c)
	}
	return out
}

var severity = map[string]int{api.Passing: 0, api.Warning: 1, api.Critical: 2}

func isWorse(a, b string) bool { return severity[a] > severity[b] }

func isStatus(text string) bool {
	_, ok := severity[text]
	return ok
}
