package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// The operations that report the activity of a queue.
var (
	ListConsumers = operation.Call[ListConsumersRequest, ConsumerList]{
		Name: "mq.consumer_list", Method: 0x0540, Route: "GET " + route + "/queues/{queue}/consumers", Summary: "List the consumers of a queue",
		Text: "A consumer is listed while it waits for messages on any node, for 5 seconds after that if it has a name, and while it has unacknowledged messages. " +
			"Consumers with the same name in the same consumer group share one entry, whose clients list the protocol and address of each.",
		Needs: func(r *ListConsumersRequest) []auth.Demand { return onQueue(auth.Read, r.Queue) },
	}
	GetRates = operation.Call[GetRatesRequest, Rates]{
		Name: "mq.rates_get", Method: 0x0541, Route: "GET " + route + "/queues/{queue}/rates",
		Summary: "Get the message rates of a consumer group",
		Text: "Cluster-wide rates of stored messages for the last 10 minutes, sampled every 5 seconds. " +
			"Each node keeps the samples in memory, so they start when the node does.",
		Needs: func(r *GetRatesRequest) []auth.Demand { return onQueue(auth.Read, r.Queue) },
	}
)

// ListConsumersRequest names a queue.
type ListConsumersRequest struct {
	Queue string `json:"queue" maxBytes:"521" doc:"Queue name."`
	Node  string `json:"node,omitempty" maxBytes:"256" doc:"List only the consumers that this node serves, and count unacknowledged messages only for each client. Default: the whole cluster."`
	All   bool   `json:"all,omitempty" doc:"List all consumers, in place of up to 1,000."`
}

// AnsweringNode routes a request that names a node to that node.
func (r *ListConsumersRequest) AnsweringNode() string { return r.Node }

// ConsumerList holds the consumers of all groups of a queue.
type ConsumerList struct {
	Consumers   []Consumer `json:"consumers" doc:"Consumers, sorted by group and name. Maximum 1,000."`
	Truncated   bool       `json:"truncated,omitempty" doc:"The list is incomplete: there are more than 1,000 consumers and all is not set, or more than 100,000 unacknowledged messages."`
	Unreachable []string   `json:"unreachable,omitempty" doc:"Nodes that did not respond. Their idle consumers are missing from the list."`
}

// Consumer aggregates the consumers of a group that have the same name.
type Consumer struct {
	Group          string   `json:"group" doc:"Consumer group. Empty for the default group."`
	Name           string   `json:"name" doc:"Name that the consumer sends as member. Empty for consumers without a name."`
	Waiting        int      `json:"waiting" doc:"Receive requests that are waiting for messages."`
	Unacknowledged int      `json:"unacknowledged" doc:"Messages that the consumer has received and not yet acknowledged."`
	Nodes          []string `json:"nodes,omitempty" doc:"Nodes to which the consumer is connected."`
	Addresses      []string `json:"addresses,omitempty" doc:"Client addresses of the consumer, where known. Maximum 10."`
	AMQP           int      `json:"amqp,omitempty" doc:"Number of AMQP consumers with this name."`

	Clients []ConsumerClient `json:"clients,omitempty" doc:"The individual consumers with this name. One that has left is absent, even if its messages are still unacknowledged."`
}

// ConsumerClient is one consumer of a group.
type ConsumerClient struct {
	Protocol       string `json:"protocol" doc:"Protocol: http (REST and the Python and TypeScript SDKs), native (the Go SDK and the CLI), grpc, amqp, mqtt, nats, webhook or pipeline."`
	Address        string `json:"address,omitempty" doc:"Remote address of the client, or the host of a webhook. Absent if the consumer runs in the server's process, or the address is unknown."`
	Node           string `json:"node" doc:"Node to which the client is connected. Empty if unknown."`
	Unacknowledged int    `json:"unacknowledged" doc:"Messages that this client has received and not yet acknowledged."`
}

// Activity holds the number of consumers and the current message rates of a consumer group.
type Activity struct {
	Consumers  int         `json:"consumers" doc:"Number of consumers on all nodes."`
	Incomplete bool        `json:"incomplete,omitempty" doc:"There may be more consumers: a node did not respond, or a group has more than 100,000 unacknowledged messages."`
	Rates      *RateSample `json:"rates,omitempty" doc:"Rates of the last 5 seconds. Absent if the node has just started or cannot reach the leader."`
}

// GetRatesRequest names a consumer group.
type GetRatesRequest struct {
	Queue string `json:"queue" maxBytes:"521" doc:"Queue name."`
	Group string `json:"group,omitempty" maxBytes:"128" doc:"Consumer group. Empty for the default group."`
}

// Rates holds the recent message rates of a consumer group.
type Rates struct {
	Samples []RateSample `json:"samples" doc:"Samples, oldest first."`
}

// RateSample holds the average rates since the previous sample.
type RateSample struct {
	Time      time.Time `json:"time" doc:"End of the sampled interval."`
	Published float64   `json:"published" doc:"Messages per second that the group received from topics, including replays."`
	Delivered float64   `json:"delivered" doc:"Deliveries per second, including redeliveries."`
	Acked     float64   `json:"acked" doc:"Acknowledgements per second."`
}
