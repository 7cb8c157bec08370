package management

import (
	"cmp"
	"encoding/json"

	"nekoq/internal/vhost"
	"nekoq/mq/amqp"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

var queueRoutes = []route{
	{pattern: "GET queues", tag: management, handle: listQueues},
	{pattern: "GET queues/{vhost}", tag: management, handle: listQueues},
	{pattern: "GET queues/{vhost}/{queue}", tag: management, handle: func(r *request) (any, error) { return r.describeQueue(r.queue()) }},
	{pattern: "PUT queues/{vhost}/{queue}", tag: management, handle: putQueue},
	{pattern: "DELETE queues/{vhost}/{queue}", tag: management, handle: deleteQueue},
	{pattern: "DELETE queues/{vhost}/{queue}/contents", tag: management, handle: purgeQueue, timeout: longTimeout},
}

// queue returns the stored name of the path's {queue}.
func (r *request) queue() string { return vhost.Join(r.host, r.PathValue("queue")) }

func listQueues(r *request) (any, error) {
	var list []entry
	for _, host := range r.hosts() {
		for name := range r.topo.QueuesIn(host) {
			list = append(list, entry{vhost.Local(name), func() (object, error) { return r.describeQueue(name) }})
		}
	}
	return list, nil
}

func (r *request) describeQueue(name string) (object, error) {
	queue, exists := r.topo.GetQueue(name)
	if !exists {
		return nil, errs.New(errs.NotFound, "no %s", topology.DescribeQueue(name))
	}
	var f figures
	if err := f.addQueue(r, name); err != nil {
		return nil, err
	}

	q := cmp.Or(queue.AMQP, &topology.AMQPQueue{Durable: true})
	queueType := q.Arguments.GetString("x-queue-type")
	item := object{
		"name": vhost.Local(name), "vhost": vhost.Of(name), "type": cmp.Or(queueType, "classic"), "state": "running",
		"durable": q.Durable, "auto_delete": q.AutoDelete, "exclusive": queue.Exclusive(), "arguments": tableJSON(q.Arguments),
		"consumers": f.consumers, "message_bytes": f.bytes, "message_stats": f.messageStats(),
		"policy": orNull(queue.Applied.Name), "operator_policy": orNull(queue.Applied.Operator),
		"effective_policy_definition": json.RawMessage(cmp.Or(queue.Applied.Definition, "{}")),
	}

	deliveries, err := replica.Read(r.ctx, r.Replica, replica.Stale, func(v *state.View) uint64 { return maxDeliveries(v, &queue) })
	if err != nil {
		return nil, err
	}
	if deliveries < topology.UnlimitedDeliveries {
		item["delivery_limit"] = deliveries - 1 // RabbitMQ does not count the first delivery
	} else if queueType == "quorum" {
		item["delivery_limit"] = "unlimited"
	}
	return f.withLengths(item), nil
}

// maxDeliveries returns how often a queue delivers a message.
func maxDeliveries(view *state.View, queue *topology.Queue) uint64 {
	if queue.HasDefaultLimit(view) {
		return topology.QuorumDeliveries
	}
	return cmp.Or(queue.MaxDeliveries, queuetable.MaxDeliveries)
}

func putQueue(r *request) (any, error) {
	body := struct {
		Durable, Exclusive boolean
		AutoDelete         boolean `json:"auto_delete"`
		Arguments          json.RawMessage
	}{}
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	if body.Exclusive {
		return nil, errs.Invalid("exclusive", true, "false, since an exclusive queue belongs to an AMQP connection")
	}
	isNew, err := r.Service.Declare(r.ctx, &api.Definition{
		Kind: api.QueueDefinition, Name: r.queue(), Durable: bool(body.Durable), AutoDelete: bool(body.AutoDelete), Arguments: body.Arguments,
	})
	return putStatus(isNew), err
}

func deleteQueue(r *request) (any, error) {
	if _, err := r.describeQueue(r.queue()); err != nil {
		return nil, err
	}
	return noContent, r.withChannel(func(ch amqp.LocalChannel) error {
		return ch.DeleteQueue(r.PathValue("queue"), r.flag("if-unused"), r.flag("if-empty"))
	})
}

func purgeQueue(r *request) (any, error) {
	return noContent, r.withChannel(func(ch amqp.LocalChannel) error { return ch.Purge(r.PathValue("queue")) })
}
