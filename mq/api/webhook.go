package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// Webhook delivers the messages of a consumer group to an HTTP endpoint.
type Webhook struct {
	Queue    string             `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Group    string             `json:"group,omitempty" maxBytes:"128" doc:"Consumer group. Omit it for the queue's default group."`
	URL      string             `json:"url" maxBytes:"2048" secret:"http_url" doc:"URL that receives each message as a POST request. A 2xx response acknowledges the message."`
	Secret   string             `json:"secret,omitempty" maxBytes:"4096" secret:"true" doc:"Standard Webhooks signing key: whsec_ followed by an HMAC key in base64, whsk_ followed by an Ed25519 private key in base64, or any other text as an HMAC key. It is never returned."`
	Signed   bool               `json:"signed,omitempty" doc:"Whether the webhook has a secret. In a request without secret, true keeps the stored keys if the destination is unchanged."`
	Parallel int                `json:"parallel,omitempty" doc:"Maximum concurrent requests, from 1 to 100. Default 4."`
	Timeout  operation.Duration `json:"timeout,omitempty" doc:"Request timeout, from 100ms to 10m. Default 10s."`
	Format   string             `json:"format,omitempty" enum:"raw,cloudevents" doc:"Request format: raw sends the message body with its metadata in headers, and cloudevents sends a CloudEvent in JSON format. Default raw."`
	Changed
	New        bool    `json:"new,omitempty" in:"query" writeOnly:"true" doc:"Fail if the consumer group already has a webhook."`
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" writeOnly:"true" doc:"Apply only if the webhook is at this revision. 0 requires that there is none."`

	Headers        *WebhookHeaders `json:"headers,omitempty" maxCount:"64" maxKeyBytes:"256" maxBytes:"16384" maxTotalBytes:"65536" secret:"true" doc:"Headers to send with every request, such as Authorization. Values are stored encrypted and returned as (hidden). Sending (hidden) keeps the stored value if the destination is unchanged."`
	PreviousSecret string          `json:"previous_secret,omitempty" maxBytes:"4096" secret:"true" doc:"Second signing key for key rotation: requests carry both signatures. It is never returned."`
	Origin         string          `json:"origin,omitempty" maxBytes:"253" doc:"DNS name of the sender. If set, messages wait until the endpoint consents in the CloudEvents validation handshake."`
	Rate           int             `json:"rate,omitempty" doc:"Maximum requests per minute. The endpoint may allow fewer in the handshake. Default 0 (no limit)."`
	Disabled       bool            `json:"disabled,omitempty" doc:"Whether delivery is suspended; messages wait in the queue. A 410 Gone response sets it. To resume, set the webhook again without it."`
	PausedUntil    time.Time       `json:"paused_until,omitzero" doc:"In responses: the end of a pause that the endpoint requested with Retry-After."`
	Error          string          `json:"error,omitempty" maxBytes:"256" doc:"In responses: the reason why the endpoint receives no messages or fails all of them."`

	Owner   string `json:"owner,omitempty" maxBytes:"1024" doc:"In responses: the user who set it last, and whose permissions it needs."`
	Blocked string `json:"blocked,omitempty" maxBytes:"4096" doc:"In responses: why its messages wait, if its owner is gone or lacks a permission."`

	QueuePaused bool `json:"queue_paused,omitempty" doc:"In responses: whether its messages wait because its queue or its consumer group is paused."`
}

// WebhookHeaders maps HTTP header names to values. [Webhook] holds it by pointer so that Webhook remains comparable.
type WebhookHeaders map[string]string

// DeleteWebhookRequest deletes the webhook of a consumer group.
type DeleteWebhookRequest struct {
	Queue string `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Group string `json:"group,omitempty" maxBytes:"128" doc:"Consumer group. Omit it for the queue's default group."`
}

// ListWebhooksRequest lists webhooks, optionally of one queue.
type ListWebhooksRequest struct {
	Queue string `json:"queue,omitempty" maxBytes:"521" doc:"Filter by queue."`

	VirtualHost string `json:"vhost,omitempty" maxBytes:"255" doc:"Virtual host to list. Default: /, or that of the filter."`
}

// WebhookList holds all matching webhooks. It is not paginated.
type WebhookList struct {
	Webhooks []Webhook `json:"webhooks" doc:"Webhooks, sorted by queue."`
	operation.Part
}

// The operations on webhooks.
var (
	SetWebhook = operation.Call[Webhook, Webhook]{
		Name: "mq.webhook_set", Method: 0x0523, Effect: operation.Write,
		Route: "PUT " + route + "/queues/{queue}/webhook", Summary: "Create or update a webhook",
		Text: "The leader sends each message of the consumer group as a POST request, and a 2xx response acknowledges it. A failed message is retried after the queue's back_off or ack_wait, " +
			"and becomes a dead letter after max_deliveries. Messages wait while the endpoint is unreachable, has sent Retry-After, or is gone (410).",
		Needs: func(r *Webhook) []auth.Demand { // choosing the URL amounts to reading the messages
			return append(onQueue(auth.Admin, r.Queue), onQueue(auth.Read, r.Queue)...)
		},
	}
	ListWebhooks = operation.Call[ListWebhooksRequest, WebhookList]{
		Name: "mq.webhook_list", Method: 0x0524, Route: "GET " + route + "/webhooks", Summary: "List webhooks", Partial: true,
		Needs: func(r *ListWebhooksRequest) []auth.Demand { return toList("queue", r.VirtualHost, r.Queue) },
	}
	DeleteWebhook = operation.Call[DeleteWebhookRequest, Deleted]{
		Name: "mq.webhook_delete", Method: 0x0525, Effect: operation.Write,
		Route: "DELETE " + route + "/queues/{queue}/webhook", Summary: "Delete a webhook",
		Needs: func(r *DeleteWebhookRequest) []auth.Demand { return onQueue(auth.Admin, r.Queue) },
	}
)
