package mq

import (
	"context"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/share"
	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/state"
)

const virtualHostsLink = "/portal/messages/vhosts"

// maxQueuesRule warns when the queues of all virtual hosts approach the cluster's limit.
func (u *hostUsage) maxQueuesRule() console.Rule {
	return console.SharedLimit{
		Name:   "the limit of AMQP declarations",
		Items:  "queues",
		Remedy: "Delete unused queues, and limit the queues of the largest virtual host",
		Link:   virtualHostsLink,
		Usage:  func(context.Context) share.Usage { return u.topology().QueueUsage() },
	}.Rule()
}

// notices warns of each limit of a virtual host that is nearly reached.
func (u *hostUsage) notices(ctx context.Context) (notices []console.Notice) {
	view, err := u.view(ctx, true /* stale */)
	if err != nil {
		return nil
	}
	defer view.Release()

	for name, host := range topology.Read(view).VirtualHosts() {
		for _, limit := range u.limitsOf(view, name, host.Limits) {
			for _, notice := range limit.Rule().Judge(ctx) {
				notice.Source = api.OnVirtualHost(auth.Read, name).Resource
				notices = append(notices, notice)
			}
		}
	}
	return notices
}

// limitsOf describes the limits that a virtual host has. They are valid until the view is released.
func (u *hostUsage) limitsOf(view *state.View, host string, limits topology.HostLimits) (all []console.SharedLimit) {
	if limits.MaxBytes != nil {
		all = append(all, console.SharedLimit{
			Name:   "max_bytes of virtual host " + host,
			Items:  "messages",
			Remedy: "Consume or purge the largest queues of virtual host " + host + ", delete their dead letters, or raise the limit",
			Link:   virtualHostsLink,
			Usage:  func(context.Context) share.Usage { return byteUsage(view, host, *limits.MaxBytes) },
		})
	}

	if limits.MaxQueues != nil {
		all = append(all, console.SharedLimit{
			Name:   "max_queues of virtual host " + host,
			Items:  "queues",
			Remedy: "Delete unused queues, or raise the limit",
			Link:   virtualHostsLink,
			Usage:  func(context.Context) share.Usage { return queueUsage(topology.Read(view), host, *limits.MaxQueues) },
		})
	}

	if limits.MaxConnections != nil {
		limit := share.Limit{Max: *limits.MaxConnections, Holders: share.User}
		all = append(all, console.SharedLimit{
			Name:   "max_connections of virtual host " + host,
			Items:  "connections",
			Node:   u.replica.NodeID(),
			Remedy: "Fix the client that leaks connections, or raise the limit",
			Link:   virtualHostsLink,
			Usage:  func(context.Context) share.Usage { return share.Measure(limit, u.connectionsByUser(host)) },
		})
	}
	return all
}

// byteUsage names the largest queues and topics of a virtual host, if that is nearly full.
func byteUsage(view *state.View, host string, maxBytes int64) share.Usage {
	topo := topology.Read(view)
	limit := share.Limit{Max: maxBytes, Holders: share.Queue, InBytes: true}
	if used := int64(queuetable.ReadHostBytes(view, topo, host)); !share.NearlyReached(maxBytes, used) {
		return share.Usage{Limit: limit, Used: used}
	}

	queues, topics := queuetable.MeasureHost(view, topo, host)
	if len(topics) > 0 {
		limit.Holders = "queue or topic"
	}

	holdings := map[string]int64{}
	for _, sizes := range []map[string]uint64{queues, topics} {
		for name, size := range sizes {
			holdings[vhost.Local(name)] += int64(size)
		}
	}
	return share.Measure(limit, holdings)
}

// queueUsage names the users who have created or last changed the most queues of a virtual host, if that is nearly full.
func queueUsage(topo *topology.Topology, host string, maxQueues int64) share.Usage {
	limit := share.Limit{Max: maxQueues, Holders: share.User}
	if used := topo.CountQueues(host); !share.NearlyReached(maxQueues, used) {
		return share.Usage{Limit: limit, Used: used}
	}

	holdings := map[string]int64{}
	for _, queue := range topo.QueuesIn(host) {
		_, user, _ := strings.Cut(queue.Actor, ":") // see auth.Principal.Actor
		holdings[user]++
	}
	return share.Measure(limit, holdings)
}

// limitMetrics is the pair of gauges for one limit of the virtual hosts. Only hosts that have the limit have series.
type limitMetrics struct{ used, limit *prometheus.Desc }

var (
	hostBytesMetrics       = newLimitMetrics("bytes", "Size of the messages of a virtual host, in bytes.")
	hostQueuesMetrics      = newLimitMetrics("queues", "Queues of a virtual host.")
	hostConnectionsMetrics = newLimitMetrics("connections", "Connections of a virtual host on this node.")
)

func newLimitMetrics(name, help string) limitMetrics {
	labels := []string{"vhost"}
	return limitMetrics{
		used:  prometheus.NewDesc("nekoq_mq_vhost_"+name, help, labels, nil),
		limit: prometheus.NewDesc("nekoq_mq_vhost_max_"+name, "The limit max_"+name+" of a virtual host.", labels, nil),
	}
}

func (m limitMetrics) collect(ch chan<- prometheus.Metric, host string, used, limit int64) {
	ch <- prometheus.MustNewConstMetric(m.used, prometheus.GaugeValue, float64(used), host)
	ch <- prometheus.MustNewConstMetric(m.limit, prometheus.GaugeValue, float64(limit), host)
}

// Describe implements prometheus.Collector.
func (u *hostUsage) Describe(ch chan<- *prometheus.Desc) {
	for _, m := range []limitMetrics{hostBytesMetrics, hostQueuesMetrics, hostConnectionsMetrics} {
		ch <- m.used
		ch <- m.limit
	}
}

// Collect implements prometheus.Collector. Bytes and queues are replicated, so only the leader exports them.
func (u *hostUsage) Collect(ch chan<- prometheus.Metric) {
	view, err := u.view(context.Background(), true /* stale */)
	if err != nil {
		return // the node is starting or stopping
	}
	defer view.Release()

	topo := topology.Read(view)
	connections := u.connectionsByHost()
	isLeader := u.replica.IsLeader()
	for name, host := range topo.VirtualHosts() {
		if limit := host.Limits.MaxConnections; limit != nil {
			hostConnectionsMetrics.collect(ch, name, connections[name], *limit)
		}
		if limit := host.Limits.MaxQueues; limit != nil && isLeader {
			hostQueuesMetrics.collect(ch, name, topo.CountQueues(name), *limit)
		}
		if limit := host.Limits.MaxBytes; limit != nil && isLeader {
			hostBytesMetrics.collect(ch, name, int64(queuetable.ReadHostBytes(view, topo, name)), *limit)
		}
	}
}
