package api

import (
	"encoding/json"

	migration "nekoq/services/migration/api"
	"nekoq/services/operation"
)

// MaxImport limits the definitions or messages of one request of an import.
const MaxImport = 256

// The operations with which nekoq migrate moves a RabbitMQ broker.
var (
	CompareDefinitions = operation.Call[CompareDefinitionsRequest, Comparison]{
		Name: "mq.import_compare", Method: 0x0550, Route: "POST " + route + "/import/compare",
		Summary: "Compare RabbitMQ definitions with the stored ones", Text: "Used by nekoq migrate. Changes nothing.",
		Needs: migration.Needs[CompareDefinitionsRequest],
	}
	ImportDefinitions = operation.Call[ImportDefinitionsRequest, Imported]{
		Name: "mq.import_definitions", Method: 0x0551, Effect: operation.Write, Route: "POST " + route + "/import/definitions",
		Summary: "Import or remove RabbitMQ definitions",
		Text:    "Used by nekoq migrate. Skips what conflicts, is in use, or exceeds the budget of one command, so compare the definitions afterwards.",
		Needs:   migration.Needs[ImportDefinitionsRequest],
	}
	ImportMessages = operation.Call[ImportMessagesRequest, Imported]{
		Name: "mq.import_messages", Method: 0x0552, Effect: operation.Write, Route: "POST " + route + "/import/messages",
		Summary: "Import AMQP messages into one queue",
		Text:    "Used by nekoq migrate. Bypasses the bindings, and stores all messages or none. A full queue returns quota_exceeded, and drops nothing.",
		Needs:   migration.Needs[ImportMessagesRequest],
	}
)

// The values of Definition.Kind.
const (
	ExchangeDefinition = "exchange"
	QueueDefinition    = "queue"
	BindingDefinition  = "binding"
)

// Definition is an exchange, a queue or a binding of RabbitMQ.
type Definition struct {
	Kind       string `json:"kind" enum:"exchange,queue,binding" doc:"Kind of object."`
	Name       string `json:"name" maxBytes:"521" doc:"Name of the exchange or queue, or the source exchange of a binding."`
	Type       string `json:"type,omitempty" maxBytes:"255" doc:"Type of an exchange."`
	Durable    bool   `json:"durable,omitempty" doc:"Whether the exchange or queue was declared durable."`
	AutoDelete bool   `json:"auto_delete,omitempty" doc:"Whether the exchange or queue is deleted after its last use."`
	Internal   bool   `json:"internal,omitempty" doc:"Whether the exchange receives messages only from other exchanges."`

	Destination string `json:"destination,omitempty" maxBytes:"521" doc:"Destination of a binding."`
	ToExchange  bool   `json:"to_exchange,omitempty" doc:"Whether the destination is an exchange instead of a queue."`
	Key         string `json:"key,omitempty" maxBytes:"255" doc:"Key of a binding."`

	Arguments json.RawMessage `json:"arguments,omitempty" maxBytes:"4096" doc:"An object with the arguments as declared."`
	Policy    json.RawMessage `json:"policy,omitempty" maxBytes:"4096" doc:"An object with arguments that override the declared ones, and that a redeclaration does not repeat."`
}

// MaxDefinitionArguments limits Definition.Arguments and Definition.Policy, in bytes.
const MaxDefinitionArguments = 4096

// CompareDefinitionsRequest lists the definitions to compare.
type CompareDefinitionsRequest struct {
	Definitions []Definition `json:"definitions,omitempty" maxCount:"256" doc:"Definitions to compare."`
	Usage       bool         `json:"usage,omitempty" doc:"Also find out which of the stored objects are in use."`
}

// Comparison says what an import of definitions would do.
type Comparison struct {
	Results         []DefinitionStatus `json:"results" doc:"One result for each definition."`
	MaxMessageBytes int                `json:"max_message_bytes" doc:"Maximum size of a message with its routing key and properties, in bytes."`
	FreeQueues      int                `json:"free_queues" doc:"Number of queues that can still be declared."`
}

// The values of DefinitionStatus.State.
const (
	DefinitionMissing     = "missing"
	DefinitionEqual       = "equal"
	DefinitionOutdated    = "outdated"
	DefinitionConflicting = "conflicting"
	DefinitionUnsupported = "unsupported"
)

// DefinitionStatus compares a definition with the stored object of its name.
type DefinitionStatus struct {
	State  string `json:"state" enum:"missing,equal,outdated,conflicting,unsupported" doc:"An outdated object has the same declaration, but not the same policy."`
	Reason string `json:"reason,omitempty" doc:"Why the definition conflicts or is unsupported."`
	Room   int    `json:"room,omitempty" doc:"Number of messages to import next into a queue, up to 256. That many of any size fit, except that a single one may be too large."`

	FreeMessages uint64 `json:"free_messages,omitempty" doc:"Number of messages that a queue's limits still allow."`
	FreeBytes    uint64 `json:"free_bytes,omitempty" doc:"Size of the bodies that a queue's limits still allow, in bytes."`
	Consumers    uint64 `json:"consumers,omitempty" doc:"Number of a queue's AMQP consumers."`
	Consumed     bool   `json:"consumed,omitempty" doc:"Whether a client has consumed from a queue, or polled it, since its import."`
	InUse        bool   `json:"in_use,omitempty" doc:"Whether a client has declared or used the object, or messages depend on it. Only with usage."`
}

// ImportDefinitionsRequest creates, updates or removes objects.
type ImportDefinitionsRequest struct {
	Fence       migration.Fence `json:"fence" doc:"The migration and the number of this batch."`
	Remove      bool            `json:"remove,omitempty" doc:"Delete the objects, except those in use and exchanges with bindings."`
	Definitions []Definition    `json:"definitions" maxCount:"256" doc:"Definitions to import or remove."`
}

// ImportMessagesRequest appends messages to a queue.
type ImportMessagesRequest struct {
	Fence    migration.Fence `json:"fence" doc:"The migration and the number of this batch."`
	Queue    string          `json:"queue" maxBytes:"521" doc:"Name of an imported queue."`
	Messages []AMQPMessage   `json:"messages" maxCount:"256" doc:"Messages in their order, up to mq.max_publish_bytes in total."`
}

// AMQPMessage is a message as an AMQP consumer receives it.
type AMQPMessage struct {
	Exchange   string `json:"exchange,omitempty" maxBytes:"521" doc:"Exchange to which the message was published. It need not exist."`
	Key        []byte `json:"key,omitempty" maxBytes:"255" doc:"Routing key, in base64."`
	Properties []byte `json:"properties" maxBytes:"131072" doc:"Property flags and property list of the content header, in base64."`
	Body       []byte `json:"body,omitempty" maxBytes:"17825792" doc:"Body, in base64."`
}

// Size returns the bytes that count towards mq.max_message_bytes.
func (m *AMQPMessage) Size() int { return len(m.Key) + len(m.Properties) + len(m.Body) }

// Imported confirms that a batch is stored.
type Imported struct{}
