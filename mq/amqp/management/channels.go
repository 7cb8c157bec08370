package management

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"nekoq/internal/vhost"
	"nekoq/mq/amqp"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

var channelRoutes = []route{
	{pattern: "GET channels", tag: management, handle: listChannels},
	{pattern: "GET vhosts/{vhost}/channels", tag: management, handle: listChannels},
	{pattern: "GET connections/{name}/channels", tag: management, handle: listChannels},
	{pattern: "GET channels/{channel}", tag: management, handle: only(findChannel)},
	{pattern: "GET consumers", tag: management, handle: listConsumers},
	{pattern: "GET consumers/{host}", tag: management, handle: listConsumers}, // not {vhost}, which a monitoring user would have to open
}

// channel is a channel with its place in the cluster.
type channel struct {
	amqp.ChannelInfo
	connection *amqp.ConnectionInfo
	node       string
}

func (c *channel) name() string {
	return fmt.Sprintf("%s (%d)", connectionName(*c.connection), c.Number)
}

// channels returns the selected channels that the caller may see, ordered by connection and number.
func (r *request) channels(s selection) ([]channel, error) {
	s.User = r.onlyUser(monitoring)

	var list []channel
	connections := 0
	for _, n := range r.reports(s) {
		if err := n.checkDetail(s.Detail); err != nil {
			return nil, err
		}
		connections += n.Connections
		for i := range n.Detailed {
			c := &n.Detailed[i]
			for _, info := range c.Channels {
				list = append(list, channel{info, &c.Connection, n.node})
			}
		}
	}
	if s.Name != "" && connections == 0 {
		return nil, errs.New(errs.NotFound, "no connection %.300q that the user may see", s.Name)
	}

	slices.SortFunc(list, func(a, b channel) int {
		return cmp.Or(
			cmp.Compare(a.connection.Peer, b.connection.Peer),
			cmp.Compare(a.connection.Local, b.connection.Local),
			cmp.Compare(a.Number, b.Number),
		)
	})
	return list, nil
}

func listChannels(r *request) (any, error) {
	return r.channelEntries(selection{VirtualHost: r.host, Name: r.PathValue("name"), Detail: channelDetail})
}

// findChannel asks only for the channels of the connection whose name starts that of the channel.
func findChannel(r *request) (any, error) {
	name := r.PathValue("channel")
	connection, _, _ := strings.Cut(name, " (")
	list, err := r.channelEntries(selection{Name: connection, Detail: channelDetail})
	return slices.DeleteFunc(list, func(e entry) bool { return e.name != name }), err
}

func (r *request) channelEntries(s selection) (list []entry, err error) {
	channels, err := r.channels(s)
	for i := range channels {
		c := &channels[i]
		list = append(list, entry{c.name(), func() (object, error) { return c.describe(), nil }})
	}
	return list, err
}

func (c *channel) describe() object {
	host, port := splitAddress(c.connection.Peer)
	return object{
		"name":                    c.name(),
		"number":                  c.Number,
		"node":                    c.node,
		"user":                    c.connection.User,
		"vhost":                   c.connection.VirtualHost,
		"state":                   "running",
		"confirm":                 c.Confirm,
		"transactional":           c.Transactional,
		"prefetch_count":          c.Prefetch,
		"global_prefetch_count":   c.GlobalPrefetch,
		"consumer_count":          c.ConsumerCount,
		"messages_unacknowledged": c.Unacknowledged,
		"connection_details":      object{"name": connectionName(*c.connection), "peer_host": host, "peer_port": port},
	}
}

func listConsumers(r *request) (any, error) {
	host := r.PathValue("host")
	if host != "" && !r.sees(host) {
		if err := r.require(api.OnVirtualHost(auth.Read, host)); err != nil {
			return nil, err
		}
	}
	if err := r.topo.CheckVirtualHost(host); err != nil {
		return nil, err
	}

	channels, err := r.channels(selection{VirtualHost: host, Detail: consumerDetail})
	if err != nil {
		return nil, err
	}

	var list []entry
	for i := range channels {
		c := &channels[i]
		slices.SortFunc(c.Consumers, func(a, b amqp.ConsumerInfo) int { return cmp.Compare(a.ID.Number, b.ID.Number) })
		for _, consumer := range c.Consumers {
			list = append(list, entry{consumer.Tag, func() (object, error) { return r.describeConsumer(c, consumer) }})
		}
	}
	return list, nil
}

func (r *request) describeConsumer(c *channel, consumer amqp.ConsumerInfo) (object, error) {
	activity, err := r.activityOf(vhost.Join(c.connection.VirtualHost, consumer.Queue), consumer.ID)
	if err != nil {
		return nil, err
	}

	arguments := object{}
	if consumer.Priority != 0 {
		arguments["x-priority"] = consumer.Priority
	}

	host, port := splitAddress(c.connection.Peer)
	return object{
		"consumer_tag":    consumer.Tag,
		"queue":           object{"name": consumer.Queue, "vhost": c.connection.VirtualHost},
		"ack_required":    !consumer.NoAck,
		"exclusive":       consumer.Exclusive,
		"prefetch_count":  consumer.Prefetch,
		"arguments":       arguments,
		"active":          activity != "waiting",
		"activity_status": activity,
		"channel_details": object{
			"name":            c.name(),
			"number":          c.Number,
			"node":            c.node,
			"user":            c.connection.User,
			"connection_name": connectionName(*c.connection),
			"peer_host":       host,
			"peer_port":       port,
		},
	}, nil
}

// activityOf returns a consumer's activity_status. The replicated state says which one is a queue's single active consumer.
func (r *request) activityOf(queueName string, id queuetable.ConsumerID) (string, error) {
	queue, _ := r.topo.GetQueue(queueName)
	if !queue.SingleActive() {
		return "up", nil
	}

	view, _, err := r.Replica.View(r.ctx, replica.Stale) // it is no older than r.topo
	if err != nil {
		return "", err
	}
	defer view.Release()

	group, _ := r.topo.GetGroup(queueName, topology.DefaultGroup)
	if queuetable.ReadUse(view, group.Number).Active == id {
		return "single_active", nil
	}
	return "waiting", nil
}
