package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// The operations on the state of MQTT. Client IDs and topics may contain any character, so they are not
// part of the paths.
var (
	GetMQTT = operation.Call[MQTTRequest, MQTT]{
		Name: "mq.mqtt_get", Method: 0x0580, Route: "GET " + route + "/mqtt", Summary: "Get the totals of MQTT", InMaintenance: true,
		Needs: func(*MQTTRequest) []auth.Demand { return onListener(auth.Read) },
	}
	ListMQTTSessions = operation.Call[ListMQTTSessionsRequest, MQTTSessionList]{
		Name: "mq.mqtt_session_list", Method: 0x0581, Route: "GET " + route + "/mqtt/sessions", Summary: "List MQTT sessions",
		Needs: func(*ListMQTTSessionsRequest) []auth.Demand { return onListener(auth.Read) },
	}
	DisconnectMQTTClient = operation.Call[MQTTClientRequest, MQTTRemoved]{
		Name: "mq.mqtt_disconnect", Method: 0x0582, Effect: operation.Write, Route: "POST " + route + "/mqtt/disconnect",
		Summary: "Disconnect an MQTT client",
		Text:    "Its will is published, and its session lasts for its expiry interval. The client may connect again.",
		Needs:   func(*MQTTClientRequest) []auth.Demand { return onListener(auth.Admin) },
	}
	DeleteMQTTSession = operation.Call[MQTTClientRequest, MQTTRemoved]{
		Name: "mq.mqtt_session_delete", Method: 0x0583, Effect: operation.Write, Route: "DELETE " + route + "/mqtt/sessions",
		Summary: "Delete an MQTT session",
		Text:    "Also deletes its subscriptions and its backlog, disconnects its client, publishes its will and frees the client ID.",
		Needs:   func(*MQTTClientRequest) []auth.Demand { return onListener(auth.Admin) },
	}
	ListMQTTSubscriptions = operation.Call[ListMQTTSubscriptionsRequest, MQTTSubscriptionList]{
		Name: "mq.mqtt_subscription_list", Method: 0x0584, Route: "GET " + route + "/mqtt/subscriptions", Summary: "List MQTT subscriptions",
		Needs: func(*ListMQTTSubscriptionsRequest) []auth.Demand { return onListener(auth.Read) },
	}
	DeleteMQTTSubscription = operation.Call[DeleteMQTTSubscriptionRequest, MQTTRemoved]{
		Name: "mq.mqtt_subscription_delete", Method: 0x0585, Effect: operation.Write, Route: "DELETE " + route + "/mqtt/subscriptions",
		Summary: "Delete an MQTT subscription",
		Text:    "Also disconnects the client, since MQTT has no other way to tell it. Messages in its backlog are still delivered.",
		Needs:   func(*DeleteMQTTSubscriptionRequest) []auth.Demand { return onListener(auth.Admin) },
	}
	ListMQTTRetained = operation.Call[ListMQTTRetainedRequest, MQTTRetainedList]{
		Name: "mq.mqtt_retained_list", Method: 0x0586, Route: "GET " + route + "/mqtt/retained", Summary: "List retained MQTT messages",
		Text:  "Lists only the messages that the caller could subscribe to.",
		Needs: func(*ListMQTTRetainedRequest) []auth.Demand { return onListener(auth.Read) },
	}
	DeleteMQTTRetained = operation.Call[DeleteMQTTRetainedRequest, MQTTRemoved]{
		Name: "mq.mqtt_retained_delete", Method: 0x0587, Effect: operation.Write, Route: "DELETE " + route + "/mqtt/retained",
		Summary: "Delete retained MQTT messages",
		Text:    "Deletes the message of a topic, or up to 1,000 that match a filter. Subscribers are not told. The caller also needs the permission to publish each message.",
		Needs:   func(*DeleteMQTTRetainedRequest) []auth.Demand { return onListener(auth.Admin) },
	}
	SkipMQTTImport = operation.Call[SkipMQTTImportRequest, MQTTImport]{
		Name: "mq.mqtt_import_skip", Method: 0x0588, Effect: operation.Write, Route: "POST " + route + "/mqtt/import/skip",
		Summary: "Skip an unreadable stream in the import of MQTT's state",
		Text:    "If old data has the sessions in streams of nats-server, MQTT opens once those are imported. What is left of a skipped stream is not imported, and the stream is kept.",
		Needs:   func(*SkipMQTTImportRequest) []auth.Demand { return onListener(auth.Admin) },
	}
)

// onListener returns the permission for an action on what the NATS and MQTT listeners have outside topics and queues.
func onListener(a auth.Action) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: auth.Resource{Service: "mq", Kind: "nats"}}}
}

// MQTTRequest asks for the totals of MQTT.
type MQTTRequest struct{}

// MQTT has the totals of all nodes.
type MQTT struct {
	Address          string      `json:"address,omitempty" doc:"Address of the responding node's MQTT listener. Absent if that is off."`
	Import           MQTTImport  `json:"import" doc:"Import of the state that old data has in streams of nats-server."`
	Sessions         uint64      `json:"sessions" doc:"Number of sessions."`
	Connected        uint64      `json:"connected" doc:"Number of sessions whose client is connected."`
	Subscriptions    uint64      `json:"subscriptions" doc:"Number of subscriptions."`
	Retained         uint64      `json:"retained" doc:"Number of retained messages."`
	RetainedBytes    uint64      `json:"retained_bytes" doc:"Their size in bytes, as the limit counts it."`
	MaxRetainedBytes uint64      `json:"max_retained_bytes" doc:"Value of mq.mqtt.total_retained_bytes."`
	Backlog          MQTTBacklog `json:"backlog" doc:"All backlogs together. A message that several share counts once towards the bytes."`
}

// MQTTImport is the state of the import from nats-server's streams.
type MQTTImport struct {
	Done    bool     `json:"done" doc:"Whether MQTT is served from the replicated state. Until then, the lists are incomplete."`
	Problem string   `json:"problem,omitempty" doc:"Why the import does not proceed."`
	Skipped []string `json:"skipped,omitempty" doc:"Streams that an operator has skipped."`
}

// MQTTBacklog counts the messages that wait for a subscriber or for its acknowledgement.
type MQTTBacklog struct {
	Messages uint64 `json:"messages" doc:"Number of messages."`
	Bytes    uint64 `json:"bytes" doc:"Their size in bytes."`
	Dropped  uint64 `json:"dropped" doc:"Number of messages that were dropped at a limit, or that no member of a shared subscription could take."`
}

// ListMQTTSessionsRequest selects sessions.
type ListMQTTSessionsRequest struct {
	ClientID string `json:"client_id,omitempty" maxBytes:"4096" doc:"List only the session with this client ID."`
	Search   string `json:"search,omitempty" maxBytes:"256" doc:"Text that the client ID, owner or address contains, in any case."`
	State    string `json:"state,omitempty" enum:"connected,offline,dropping" doc:"List only connected or offline sessions, or those that have dropped messages."`
	operation.Page
}

// MQTTSessionList is a page of sessions.
type MQTTSessionList struct {
	Sessions []MQTTSession `json:"sessions" doc:"Sessions, sorted by client ID."`
	operation.Next
}

// MQTTSession is the state of one client ID.
type MQTTSession struct {
	ClientID      string      `json:"client_id" doc:"Client ID."`
	Owner         string      `json:"owner,omitempty" doc:"User to whom the client ID belongs. Absent without authentication."`
	Connected     bool        `json:"connected" doc:"Whether the client is connected."`
	Protocol      string      `json:"protocol" doc:"MQTT version of the latest connection: 3.1.1 or 5."`
	Node          string      `json:"node,omitempty" doc:"Node of the latest connection."`
	Address       string      `json:"address,omitempty" doc:"Remote address of the latest connection."`
	Since         time.Time   `json:"since" doc:"Time at which the client connected or disconnected."`
	Persistent    bool        `json:"persistent" doc:"Whether the session outlasts the connection."`
	Expires       time.Time   `json:"expires,omitzero" doc:"Time at which an offline session ends. Absent if it does not."`
	WillTopic     string      `json:"will_topic,omitempty" doc:"Topic of the will, unless that was published or discarded."`
	Subscriptions uint64      `json:"subscriptions" doc:"Number of subscriptions."`
	Backlog       MQTTBacklog `json:"backlog" doc:"Messages for the client."`
}

// MQTTClientRequest names a session.
type MQTTClientRequest struct {
	ClientID string `json:"client_id" required:"true" maxBytes:"4096" doc:"Client ID."`
}

// ListMQTTSubscriptionsRequest selects subscriptions.
type ListMQTTSubscriptionsRequest struct {
	ClientID string `json:"client_id,omitempty" maxBytes:"4096" doc:"List only the subscriptions of this client ID."`
	Search   string `json:"search,omitempty" maxBytes:"256" doc:"Text that the filter or the client ID contains, in any case."`
	operation.Page
}

// MQTTSubscriptionList is a page of subscriptions.
type MQTTSubscriptionList struct {
	Subscriptions []MQTTSubscription `json:"subscriptions" doc:"Subscriptions, by the age of their session and then by filter."`
	operation.Next
}

// MQTTSubscription is a topic filter of a session.
type MQTTSubscription struct {
	ClientID          string       `json:"client_id" doc:"Client ID."`
	Filter            string       `json:"filter" doc:"Topic filter, with its prefix $share/NAME/ or $queue/ if it has one."`
	QoS               int          `json:"qos" doc:"Granted QoS."`
	NoLocal           bool         `json:"no_local,omitempty" doc:"Whether the client's own messages are left out."`
	RetainAsPublished bool         `json:"retain_as_published,omitempty" doc:"Whether live messages keep their retain flag."`
	ID                uint32       `json:"id,omitempty" doc:"Subscription identifier."`
	Shared            *MQTTBacklog `json:"shared,omitempty" doc:"For a shared subscription: the messages that no member has yet."`
}

// DeleteMQTTSubscriptionRequest names a subscription.
type DeleteMQTTSubscriptionRequest struct {
	ClientID string `json:"client_id" required:"true" maxBytes:"4096" doc:"Client ID."`
	Filter   string `json:"filter" required:"true" maxBytes:"4096" doc:"Topic filter, exactly as it is listed."`
}

// ListMQTTRetainedRequest selects retained messages.
type ListMQTTRetainedRequest struct {
	Filter string `json:"filter,omitempty" maxBytes:"4096" doc:"Topic filter, such as sensors/+/status. By default, all topics are listed."`
	Search string `json:"search,omitempty" maxBytes:"256" doc:"Text that the topic contains, in any case."`
	operation.Page
}

// MQTTRetainedList is a page of retained messages.
type MQTTRetainedList struct {
	Messages []MQTTRetained `json:"messages" doc:"Messages, sorted by topic."`
	operation.Next
}

// MQTTRetained is the retained message of an MQTT topic.
type MQTTRetained struct {
	Topic     string    `json:"topic" doc:"MQTT topic."`
	QoS       int       `json:"qos" doc:"QoS of the publish."`
	Published time.Time `json:"published" doc:"Time at which it was stored."`
	Expires   time.Time `json:"expires,omitzero" doc:"Time at which it expires. Absent if it does not."`
	Headers   Headers   `json:"headers,omitempty" doc:"Its MQTT 5 properties, as other protocols receive them."`
	Content
}

// DeleteMQTTRetainedRequest names a retained message, or selects several.
type DeleteMQTTRetainedRequest struct {
	Topic  string `json:"topic,omitempty" maxBytes:"4096" doc:"MQTT topic, without wildcards. Required unless filter is set."`
	Filter string `json:"filter,omitempty" maxBytes:"4096" doc:"Topic filter, such as sensors/#, in place of topic."`
}

// MQTTRemoved confirms a deletion or a disconnect.
type MQTTRemoved struct {
	Revision uint64 `json:"revision" doc:"Store revision of the change, or 0 if a filter has matched nothing."`
	Deleted  int    `json:"deleted,omitempty" doc:"Number of retained messages that a filter has deleted."`
	More     bool   `json:"more,omitempty" doc:"Whether more messages match the filter. Repeat the request to delete them."`
}

// SkipMQTTImportRequest names a stream that cannot be imported.
type SkipMQTTImportRequest struct {
	Stream string `json:"stream" required:"true" enum:"$MQTT_sess,$MQTT_owners,$MQTT_rmsgs,$MQTT_msgs,$MQTT_qos2in,$MQTT_out" doc:"Name of the stream."`
}

// MQTTStreams lists the streams in which nats-server kept the state of MQTT.
var MQTTStreams = []string{"$MQTT_sess", "$MQTT_owners", "$MQTT_rmsgs", "$MQTT_msgs", "$MQTT_qos2in", "$MQTT_out"}
