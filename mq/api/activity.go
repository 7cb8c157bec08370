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
			"Consumers with the same name in the same consumer group share one entry.",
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
	Queue string `json:"queue" maxBytes:"255" doc:"Queue name."`
	Node  string `json:"node,omitempty" maxBytes:"256" doc:"List only the consumers that wait on this node, and do not count unacknowledged messages. Default: the whole cluster."`
}

// AnsweringNode routes a request that names a node to that node.
func (r *ListConsumersRequest) AnsweringNode() string { return r.Node }

// ConsumerList holds the consumers of all groups of a queue.
type ConsumerList struct {
	Consumers   []Consumer `json:"consumers" doc:"Consumers, sorted by group and name. Maximum 1,000."`
	Truncated   bool       `json:"truncated,omitempty" doc:"The list is incomplete: there are more than 1,000 consumers or more than 100,000 unacknowledged messages."`
	Unreachable []string   `json:"unreachable,omitempty" doc:"Nodes that did not respond. Their idle consumers are missing from the list."`
}

// Consumer aggregates the consumers of a group that have the same name.
type Consumer struct {
	Group          string   `json:"group" doc:"Consumer group. Empty for the default group."`
	Name           string   `json:"name" doc:"Name that the consumer sends as member. Empty for consumers without a name."`
	Waiting        int      `json:"waiting" doc:"Receive requests that are waiting for messages."`
	Unacknowledged int      `json:"unacknowledged" doc:"Messages that the consumer has received and not yet acknowledged."`
	Nodes          []string `json:"nodes,omitempty" doc:"Nodes on which the consumer waits for messages."`
	Addresses      []string `json:"addresses,omitempty" doc:"Client addresses of the consumer, where known. Maximum 10."`
	AMQP           int      `json:"amqp,omitempty" doc:"Number of AMQP consumers with this name."`
}

// GetRatesRequest names a consumer group.
type GetRatesRequest struct {
	Queue string `json:"queue" maxBytes:"255" doc:"Queue name."`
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
