package api

import (
	"nekoq/services/auth"
	"nekoq/services/operation"
)

// Webhook is where the messages of a group are sent.
type Webhook struct {
	Queue    string             `json:"queue" doc:"Queue."`
	Group    string             `json:"group,omitempty" doc:"Subscribe group. None is the queue's own."`
	URL      string             `json:"url" doc:"Each message is a POST request to it. An answer of 2xx acknowledges it."`
	Secret   string             `json:"secret,omitempty" doc:"Key of the signature in the header webhook-signature: whsec_ and base64, as the libraries of standardwebhooks.com want it, or any other text. It is not shown again."`
	Signed   bool               `json:"signed,omitempty" readOnly:"true" doc:"It has a secret."`
	Parallel int                `json:"parallel,omitempty" doc:"Most requests at a time, 1 to 100. Default 4."`
	Timeout  operation.Duration `json:"timeout,omitempty" doc:"Longest time for an answer, 100ms to 10m. Default 10s."`
	Format   string             `json:"format,omitempty" enum:"raw,cloudevents" doc:"raw: the content is the body, and headers tell the rest. cloudevents: as a CloudEvent in the JSON format. Default raw."`
	Changed
}

// DeleteWebhookRequest names a webhook.
type DeleteWebhookRequest struct {
	Queue string `json:"queue" doc:"Queue."`
	Group string `json:"group,omitempty" doc:"Subscribe group. None is the queue's own."`
}

// ListWebhooksRequest asks for webhooks.
type ListWebhooksRequest struct {
	Queue string `json:"queue,omitempty" doc:"Only those of a queue."`
}

// WebhookList is all of them.
type WebhookList struct {
	Webhooks []Webhook `json:"webhooks" doc:"Webhooks in the order of their queues."`
}

// The operations on webhooks.
var (
	SetWebhook = operation.Call[Webhook, Webhook]{
		Name: "mq.webhook_set", Method: 0x0523, Effect: operation.Write, Route: "PUT " + route + "/queues/{queue}/webhook", Summary: "Send the messages of a group to a URL",
		Text: "One node does that, so each message goes out once. One that is not answered with 2xx comes again when the queue's back_off or ack_wait is over, " +
			"and is a dead letter after max_deliveries. While nobody answers at all, messages wait.",
		Needs: func(r *Webhook) []auth.Demand { // who chooses the address gets the messages
			return append(onQueue(auth.Admin, r.Queue), onQueue(auth.Read, r.Queue)...)
		},
	}
	ListWebhooks = operation.Call[ListWebhooksRequest, WebhookList]{
		Name: "mq.webhook_list", Method: 0x0524, Route: "GET " + route + "/webhooks", Summary: "List webhooks",
		Needs: func(r *ListWebhooksRequest) []auth.Demand { return onQueue(auth.Read, r.Queue) },
	}
	DeleteWebhook = operation.Call[DeleteWebhookRequest, Deleted]{
		Name: "mq.webhook_delete", Method: 0x0525, Effect: operation.Write, Route: "DELETE " + route + "/queues/{queue}/webhook", Summary: "Send the messages of a group no more",
		Needs: func(r *DeleteWebhookRequest) []auth.Demand { return onQueue(auth.Admin, r.Queue) },
	}
)
