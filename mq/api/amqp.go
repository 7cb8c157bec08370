package api

import (
	"encoding/json"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// GetAMQP returns the address of a node's AMQP listener.
var GetAMQP = operation.Call[AMQPRequest, AMQPListener]{
	Name: "mq.amqp_get", Method: 0x0535, Route: "GET " + route + "/amqp", Summary: "Get the address of the AMQP listener", InMaintenance: true,
	Text:  "GET /v1/system/clients lists its connections.",
	Needs: operation.OnSystem[AMQPRequest](auth.Read, "clients"),
}

// AMQPRequest names the node whose AMQP listener to inspect.
type AMQPRequest struct{ operation.OnNode }

// AMQPListener is the status of a node's AMQP listener.
type AMQPListener struct {
	Node    string `json:"node" doc:"ID of the node."`
	Address string `json:"address,omitempty" doc:"Address that clients connect to. Absent if the listener is off."`
}

// Exchange is the part of a topic's definition that only an AMQP client sets.
type Exchange struct {
	Type       string `json:"type" doc:"Exchange type: direct, fanout, topic, headers or x-delayed-message."`
	Durable    bool   `json:"durable,omitempty" doc:"Whether it was declared durable. Every exchange is replicated and survives restarts."`
	AutoDelete bool   `json:"auto_delete,omitempty" doc:"Whether it is deleted with its last binding."`
	Internal   bool   `json:"internal,omitempty" doc:"Whether it receives messages only from other exchanges."`
	PolicyName string `json:"policy_name,omitempty" doc:"Name of the policy that applies to it."`

	Arguments *json.RawMessage `json:"arguments,omitempty" doc:"An object with the arguments as declared."`
}

// AMQPQueue is the part of a queue's definition that only an AMQP client sets.
type AMQPQueue struct {
	Durable    bool            `json:"durable,omitempty" doc:"Whether it was declared durable. Every queue is replicated."`
	Exclusive  bool            `json:"exclusive,omitempty" doc:"Whether it belongs to one connection, and is deleted when that closes."`
	AutoDelete bool            `json:"auto_delete,omitempty" doc:"Whether it is deleted when its last AMQP consumer leaves."`
	Arguments  json.RawMessage `json:"arguments,omitempty" doc:"An object with the arguments as declared."`
	Policy     json.RawMessage `json:"policy,omitempty" doc:"An object with the arguments that policies add or change. They override the declared ones and the settings."`
	Settings   json.RawMessage `json:"settings,omitempty" doc:"An object with the keys of a policy that were set on this queue. They override the declared arguments."`

	PolicyName         string          `json:"policy_name,omitempty" doc:"Name of the policy that applies to it."`
	OperatorPolicyName string          `json:"operator_policy_name,omitempty" doc:"Name of the operator policy that applies to it."`
	PolicyDefinition   json.RawMessage `json:"policy_definition,omitempty" doc:"The merged definitions of these two."`

	MaxLength          *uint64             `json:"max_length,omitempty" doc:"Maximum number of ready messages."`
	MaxLengthBytes     *uint64             `json:"max_length_bytes,omitempty" doc:"Maximum size of the bodies of the ready messages, in bytes."`
	Overflow           string              `json:"overflow,omitempty" doc:"Behaviour at these two limits: drop-head, reject-publish or reject-publish-dlx."`
	MessageTTL         *operation.Duration `json:"message_ttl,omitempty" doc:"Time after which a ready message expires."`
	DeadLetterExchange *string             `json:"dead_letter_exchange,omitempty" doc:"Exchange that receives the dead letters. Empty is the default exchange."`
}

// AMQPBinding describes how a binding matches by the rules of AMQP.
type AMQPBinding struct {
	Type      string          `json:"type,omitempty" enum:"direct,fanout,topic,headers" doc:"direct matches the key literally, fanout matches every message, topic has the wildcards * and #, and headers matches the arguments."`
	Arguments json.RawMessage `json:"arguments,omitempty" maxBytes:"1048576" doc:"An object with the arguments of the binding."`
}
