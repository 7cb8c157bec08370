package management

import (
	"maps"
	"slices"
	"strings"

	"nekoq/services/errs"
)

// apiVersion is the release of RabbitMQ whose API this one follows. Tools choose their requests by it: NServiceBus
// lifts the default delivery limit of a quorum queue only from 4.0 on, and otherwise refuses to start with it.
const apiVersion = "4.0.0"

var overviewRoutes = []route{
	{pattern: "GET overview", tag: management, handle: overview},
	{pattern: "GET nodes", tag: monitoring, handle: listNodes},
	{pattern: "GET nodes/{name}", tag: monitoring, handle: only(listNodes)},
	{pattern: "GET nodes/{name}/memory", tag: monitoring, handle: nodeMemory},

	// NekoQ has none of these, and tools take a 404 for an error.
	{pattern: "GET federation-links", tag: monitoring, handle: emptyList},
	{pattern: "GET federation-links/{vhost}", tag: monitoring, handle: emptyList},
}

func emptyList(*request) (any, error) { return []entry{}, nil }

// overview sums up what the caller may see. Without the tag monitoring, that includes only the caller's own
// connections, and no nodes.
func overview(r *request) (any, error) {
	user := r.onlyUser(monitoring)
	reports := r.reports(selection{User: user})

	var connections, channels int
	for _, n := range reports {
		connections += n.Connections
		channels += n.Channels
	}

	f, err := r.figuresOf(r.hosts()...)
	if err != nil {
		return nil, err
	}

	result := object{
		"product_name":       "NekoQ",
		"product_version":    r.Version,
		"rabbitmq_version":   apiVersion,
		"management_version": apiVersion,
		"cluster_name":       r.ClusterID(),
		"disable_stats":      false,
		"queue_totals":       f.withLengths(object{}),
		"message_stats":      f.messageStats(),
		"object_totals": object{
			"connections": connections,
			"channels":    channels,
			"consumers":   f.consumers,
			"queues":      f.queues,
			"exchanges":   len(r.exchanges()),
		},
	}
	if user == "" {
		result["node"] = r.Peers.Self()
		result["listeners"] = describeListeners(reports)
	}
	return result, nil
}

func describeListeners(reports []report) []object {
	listeners := []object{}
	for _, n := range reports {
		for _, protocol := range slices.Sorted(maps.Keys(n.Ports)) {
			host, port := splitAddress(n.Ports[protocol])
			listeners = append(listeners, object{
				"node":       n.node,
				"protocol":   protocol,
				"ip_address": host,
				"port":       port,
			})
		}
	}
	return listeners
}

// nodeName returns the ID in the path. Tools such as the Nagios plug-ins put RabbitMQ's prefix before it.
func (r *request) nodeName() string {
	name := r.PathValue("name")
	if id, found := strings.CutPrefix(name, "rabbit@"); found && id != "" {
		return id
	}
	return name
}

func listNodes(r *request) (any, error) { return r.nodes(r.nodeName(), selection{Resources: true}) }

// nodes describes the named node, or all for "".
func (r *request) nodes(name string, s selection) (items []object, err error) {
	cluster, err := r.Status(r.ctx)
	if err != nil {
		return nil, err
	}

	reports := r.reports(s)
	for _, node := range cluster.Nodes {
		if name != "" && name != node.ID {
			continue
		}

		item := object{
			"name":          node.ID,
			"type":          "disc",
			"running":       node.Alive,
			"being_drained": node.Maintenance != nil,
		}
		if d := node.Disk; d != nil && node.Alive {
			item["disk_free"] = d.FreeBytes
			item["disk_free_limit"] = d.ReserveBytes
			item["disk_free_alarm"] = d.Full
		}
		if n, ok := findRunning(reports, node.ID); ok {
			item["mem_used"] = n.MemoryUsed
			item["mem_limit"] = n.MemoryLimit
			item["mem_alarm"] = n.MemoryAlarm
			item["uptime"] = n.Uptime.Milliseconds()
			item["partitions"] = []string{} // it has answered a node with a quorum, and Raft lets no other side act
			n.Resources.addTo(item)
		}
		items = append(items, item)
	}
	return items, nil
}

func nodeMemory(r *request) (any, error) {
	name := r.nodeName()
	n, ok := findRunning(r.reports(selection{}), name)
	if !ok {
		return nil, errs.New(errs.NotFound, "no running node is named %q", name)
	}
	return object{"memory": object{"total": n.MemoryUsed}}, nil
}

// findRunning returns the report of a node, if the node has responded.
func findRunning(reports []report, node string) (report, bool) {
	for _, n := range reports {
		if n.node == node && n.Running {
			return n, true
		}
	}
	return report{}, false
}
