package api

import (
	"encoding/json"

	"nekoq/internal/vhost"
	"nekoq/services/auth"
	"nekoq/services/operation"
)

// The operations on policies, and on the same settings of a single queue.
var (
	SetPolicy = operation.Call[SetPolicyRequest, Policy]{
		Name: "mq.policy_set", Method: 0x05a0, Effect: operation.Write, Status: 201,
		Route: "PUT " + route + "/policies/{name}", Summary: "Create or replace a policy",
		Text:  "It applies to the matching AMQP queues and exchanges of its virtual host, including the existing ones.",
		Needs: func(r *SetPolicyRequest) []auth.Demand { return toChangePolicy(r.PolicyID) },
	}
	ListPolicies = operation.Call[ListPoliciesRequest, PolicyList]{
		Name: "mq.policy_list", Method: 0x05a2, Route: "GET " + route + "/policies", Summary: "List policies and operator policies",
		Needs: func(r *ListPoliciesRequest) []auth.Demand { return toList("queue", r.VirtualHost, "") },
	}
	DeletePolicy = operation.Call[DeletePolicyRequest, Deleted]{
		Name: "mq.policy_delete", Method: 0x05a3, Effect: operation.Write,
		Route: "DELETE " + route + "/policies/{name}", Summary: "Delete a policy",
		Text:  "Its queues and exchanges get the next matching policy, if there is one.",
		Needs: func(r *DeletePolicyRequest) []auth.Demand { return toChangePolicy(r.PolicyID) },
	}
	ConfigureQueue = operation.Call[ConfigureQueueRequest, Queue]{
		Name: "mq.queue_configure", Method: 0x05a4, Effect: operation.Write,
		Route: "PUT " + route + "/queues/{queue}/settings", Summary: "Set the keys of a policy on one queue",
		Text:  "The settings replace the earlier ones, and override the declared arguments. A queue of another protocol becomes a durable AMQP queue.",
		Needs: func(r *ConfigureQueueRequest) []auth.Demand { return adminAndDelete(onQueue, r.Queue) },
	}
)

// toChangePolicy demands full control of a virtual host's objects. A policy can delete or redirect the messages
// of any of them, and so can the one that takes its place.
func toChangePolicy(id PolicyID) (needs []auth.Demand) {
	prefix := vhost.Prefix(id.VirtualHost)
	for _, kind := range []string{"queue", "topic"} {
		for _, action := range []auth.Action{auth.Admin, auth.Read, auth.Write, auth.Delete} {
			needs = append(needs, auth.Demand{Action: action, Resource: auth.Resource{Service: "mq", Kind: kind}.StartingWith(prefix)})
		}
	}
	if id.Operator {
		needs = append(needs, OnVirtualHost(auth.Admin, id.VirtualHost))
	}
	return needs
}

// PolicyID names a policy.
type PolicyID struct {
	VirtualHost string `json:"vhost,omitempty" in:"query" maxBytes:"255" doc:"Virtual host of the policy. Default: /."`
	Name        string `json:"name" maxBytes:"255" doc:"Name of the policy."`
	Operator    bool   `json:"operator,omitempty" in:"query" doc:"Whether it is an operator policy, which caps the limits of queues and of other policies."`
}

// PolicySpec is the definition of a policy.
type PolicySpec struct {
	Pattern    string          `json:"pattern" maxBytes:"4096" doc:"Regular expression, which may match any part of a name."`
	ApplyTo    string          `json:"apply_to,omitempty" enum:"all,queues,classic_queues,quorum_queues,exchanges" doc:"Kind of objects. Default: all."`
	Priority   int64           `json:"priority,omitempty" doc:"Only the matching policy with the highest priority applies. The first name wins a tie. Default: 0."`
	Definition json.RawMessage `json:"definition" maxBytes:"2048" doc:"An object with RabbitMQ's keys, such as message-ttl or dead-letter-exchange. A request gives message-ttl, expires and consumer-timeout in milliseconds, or as a duration such as 1h."`
}

// Policy sets arguments of the AMQP queues and exchanges whose names match a pattern.
type Policy struct {
	PolicyID
	PolicySpec
	Changed
}

// SetPolicyRequest creates or replaces a policy.
type SetPolicyRequest struct {
	PolicyID
	PolicySpec
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Replace the policy only if it is at this revision. 0 requires that it does not exist."`
}

// DeletePolicyRequest deletes a policy.
type DeletePolicyRequest struct {
	PolicyID
	IfRevision *uint64 `json:"if_revision,omitempty" doc:"Delete the policy only if it is at this revision."`
}

// ListPoliciesRequest lists the policies of a virtual host.
type ListPoliciesRequest struct {
	VirtualHost string `json:"vhost,omitempty" maxBytes:"255" doc:"Virtual host to list. Default: /."`
}

// PolicyList holds all policies of a virtual host, which has at most 1,000.
type PolicyList struct {
	Policies []Policy `json:"policies" doc:"Policies and then operator policies, each sorted by name."`
	Applying bool     `json:"applying,omitempty" doc:"Whether the last change has yet to reach some queues or exchanges."`
}

// ConfigureQueueRequest replaces the settings of a queue.
type ConfigureQueueRequest struct {
	Queue      string          `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Settings   json.RawMessage `json:"settings" maxBytes:"2048" doc:"An object with the keys of a policy, whose times are milliseconds or durations such as 1h. An empty one removes all settings."`
	IfRevision *uint64         `json:"if_revision,omitempty" in:"query" doc:"Update the queue only if it is at this revision."`
}
