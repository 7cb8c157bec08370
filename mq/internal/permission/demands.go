package permission

import (
	"nekoq/internal/vhost"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
)

// OnQueue returns a permission on a queue.
func OnQueue(action auth.Action, name string) auth.Demand {
	return auth.Demand{Action: action, Resource: auth.Resource{Service: "mq", Kind: "queue", Name: name}}
}

// ToConsume returns the permissions to receive and settle the messages of a queue.
func ToConsume(queue string) []auth.Demand {
	return []auth.Demand{OnQueue(auth.Read, queue), OnQueue(auth.Consume, queue)}
}

// ToEnqueue is publish on a queue. Unlike its other uses, that also reaches other users' server-named queues.
func ToEnqueue(name string) auth.Demand {
	return auth.Demand{Action: auth.Publish, Resource: auth.Resource{Service: "mq", Kind: "queue_input", Name: name}}
}

// ToPurge is delete on a queue. A user who has that only from RabbitMQ's permissions also needs read, as there.
func ToPurge(queue string) []auth.Demand {
	contents := auth.Demand{Action: auth.Delete, Resource: auth.Resource{Service: "mq", Kind: "queue_contents", Name: queue}}
	return []auth.Demand{OnQueue(auth.Delete, queue), contents}
}

// OnExchange returns a permission on an exchange.
func OnExchange(action auth.Action, name string) auth.Demand {
	return auth.Demand{Action: action, Resource: auth.Resource{Service: "mq", Kind: "topic", Name: name}}
}

// OnDefaultExchange is granted unless a rule denies writing to topic/amq.default. RabbitMQ's permissions
// translate to such a rule, because they give a consumer write on its queue. sibling is any stored name of the virtual host.
func OnDefaultExchange(sibling string) auth.Demand {
	return auth.Demand{Action: auth.Write, Resource: auth.Resource{Service: "mq", Kind: "default_exchange", Name: vhost.Sibling(sibling, "amq.default")}}
}

// ToDeclareQueue includes the permissions for what the queue will later do on behalf of its creator:
// delete itself, and publish its dead letters.
func ToDeclareQueue(name string, q *topology.AMQPQueue) []auth.Demand {
	demands := []auth.Demand{OnQueue(auth.Admin, name)}
	if q.AutoDelete || q.Expires > 0 || q.Owner != (topology.Client{}) {
		demands = append(demands, OnQueue(auth.Delete, name))
	}

	var destination auth.Demand
	switch {
	case q.DeadLetterExchange == nil:
		return demands
	case *q.DeadLetterExchange != topology.DefaultExchange:
		destination = OnExchange(auth.Write, vhost.Sibling(name, *q.DeadLetterExchange))
	case q.DeadLetterKey != nil:
		destination = OnQueue(auth.Publish, vhost.Sibling(name, *q.DeadLetterKey))
	default: // a message's own routing key can name any queue
		destination = ToEnqueue("")
		destination.Resource = destination.Resource.StartingWith(vhost.Sibling(name, ""))
	}

	if *q.DeadLetterExchange == topology.DefaultExchange {
		demands = append(demands, OnDefaultExchange(name))
	}
	return append(demands, OnQueue(auth.Read, name), destination)
}

// ToDeclareExchange is like ToDeclareQueue: the exchange may delete itself, and publish to its alternate.
func ToDeclareExchange(name string, e *topology.Exchange) []auth.Demand {
	demands := []auth.Demand{OnExchange(auth.Admin, name)}
	if e.AutoDelete {
		demands = append(demands, OnExchange(auth.Delete, name))
	}
	if e.Alternate != "" {
		demands = append(demands, OnExchange(auth.Write, e.Alternate))
	}
	return demands
}

// ToCreateExchange returns what a new exchange needs besides ToDeclareExchange. Its alternate gets its messages, so
// a user who has admin only from RabbitMQ's permissions also needs read, as there.
func ToCreateExchange(name string, e *topology.Exchange) []auth.Demand {
	if e.Alternate == "" {
		return nil
	}
	return []auth.Demand{{Action: auth.Admin, Resource: auth.Resource{Service: "mq", Kind: "topic_alternate", Name: name}}}
}

// ToChangeBinding includes write on a destination exchange, because the binding publishes to it.
func ToChangeBinding(b *amqptable.ChangeBinding) []auth.Demand {
	if b.ToTopic != "" {
		return []auth.Demand{OnExchange(auth.Admin, b.ToTopic), OnExchange(auth.Write, b.ToTopic), OnExchange(auth.Read, b.Topic)}
	}
	return []auth.Demand{OnQueue(auth.Admin, b.Queue), OnExchange(auth.Read, b.Topic)}
}
