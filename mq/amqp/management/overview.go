package management

import (
	"maps"
	"slices"

	"nekoq/services/errs"
)

// apiVersion is the release of RabbitMQ whose API this one follows. Tools choose their requests by it.
const apiVersion = "3.13.0"

var overviewRoutes = []route{
	{pattern: "GET overview", tag: management, handle: overview},
	{pattern: "GET nodes", tag: monitoring, handle: listNodes},
	{pattern: "GET nodes/{name}", tag: monitoring, handle: only(listNodes)},
	{pattern: "GET nodes/{name}/memory", tag: monitoring, handle: nodeMemory},

	// NekoQ has none of these, and tools take a 404 for an error.
	{pattern: "GET federation-links", tag: monitoring, handle: emptyList},
	{pattern: "GET federation-links/{vhost}", tag: monitoring, handle: emptyList},
	{pattern: "GET vhost-limits", tag: management, handle: emptyList},
	{pattern: "GET vhost-limits/{vhost}", tag: management, handle: emptyList},
}

func emptyList(*request) (any, error) { return []entry{}, nil }

func overview(r *request) (any, error) {
	connections := 0
	channels := 0
	listeners := []object{}
	user := r.onlyUser(monitoring)
	for _, n := range r.reports(selection{User: user}) {
		connections = connections + n.Connections
		channels = channels + n.Channels
		for _, protocol := range slices.Sorted(maps.Keys(n.Ports)) {
			host, port := splitAddress(n.Ports[protocol])
			listeners = append(listeners, object{"node": n.node, "protocol": protocol, "ip_address": host, "port": port})
		}
	}

	f, err := r.figuresOf(r.hosts()...)
	result := object{
		"product_name": "NekoQ", "product_version": r.Version, "rabbitmq_version": apiVersion, "management_version": apiVersion,
		"cluster_name": r.ClusterID(), "queue_totals": f.withLengths(object{}), "message_stats": f.messageStats(),
		"object_totals": object{"connections": connections, "channels": channels, "consumers": f.consumers, "queues": f.queues, "exchanges": len(r.exchanges())},
	}
	if user == "" {
		result["node"], result["listeners"] = r.Peers.Self(), listeners
	}
	return result, err
}

func listNodes(r *request) (any, error) { return r.nodes(r.PathValue("name")) }

// nodes describes the named node, or all for "".
func (r *request) nodes(name string) (items []object, err error) {
	cluster, err := r.Status(r.ctx)
	if err != nil {
		return nil, err
	}

	reports := r.reports(selection{})
	for _, node := range cluster.Nodes {
		if name != "" && name != node.ID {
			continue
		}
		item := object{"name": node.ID, "type": "disc", "running": node.Alive, "being_drained": node.Maintenance != nil}
		if d := node.Disk; d != nil && node.Alive {
			item["disk_free"], item["disk_free_limit"], item["disk_free_alarm"] = d.FreeBytes, d.ReserveBytes, d.Full
		}
		for _, n := range reports {
			if n.node == node.ID && n.Running {
				item["mem_used"], item["mem_limit"], item["mem_alarm"], item["uptime"] = n.MemoryUsed, n.MemoryLimit, n.MemoryAlarm, n.Uptime.Milliseconds()
			}
		}
		items = append(items, item)
	}
	return items, nil
}

func nodeMemory(r *request) (any, error) {
	for _, n := range r.reports(selection{}) {
		if n.node == r.PathValue("name") && n.Running {
			return object{"memory": object{"total": n.MemoryUsed}}, nil
		}
	}
	return nil, errs.New(errs.NotFound, "no running node is named %q", r.PathValue("name"))
}
