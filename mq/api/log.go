package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// ReadLog reads an event log.
var ReadLog = operation.Call[LogRequest, LogPage]{
	Name: "mq.log_read", Method: 0x0533, Route: "GET " + route + "/topics/{topic}/log", Summary: "Read an event log",
	Text:  "Reads a topic of kind log, starting at a position or a time. To continue, pass the response's next as from.",
	Needs: func(r *LogRequest) []auth.Demand { return onTopic(auth.Read, r.Topic) },
}

// PurgeLog empties an event log.
var PurgeLog = operation.Call[PurgeLogRequest, Moved]{
	Name: "mq.log_purge", Method: 0x0536, Effect: operation.Repeat, Noted: "purge",
	Route: "POST " + route + "/topics/{topic}/purge", Summary: "Purge an event log",
	Text:  "Deletes all messages of a topic of kind log. New messages continue with the next position.",
	Needs: func(r *PurgeLogRequest) []auth.Demand { return adminAndDelete(onTopic, r.Topic) },
}

// PurgeLogRequest names the event log to empty.
type PurgeLogRequest struct {
	Topic string `json:"topic" maxBytes:"255" doc:"Name of a topic of kind log."`
}

// LogRequest reads messages from an event log, which is a topic of kind log.
type LogRequest struct {
	Topic string             `json:"topic" maxBytes:"255" doc:"Name of a topic of kind log."`
	From  uint64             `json:"from,omitempty" doc:"Position to start at. If from and since are omitted, reading starts at the oldest message. A position beyond that of the next message is rejected."`
	Since time.Time          `json:"since,omitzero" doc:"Start at the first message published at or after this time. Cannot be combined with from."`
	Key   string             `json:"key,omitempty" maxBytes:"1024" doc:"Return only messages whose routing key matches this pattern, such as order.* or order.>"`
	Max   int                `json:"max,omitempty" minimum:"1" maximum:"1000" doc:"Maximum number of messages. Default 100."`
	Wait  operation.Duration `json:"wait,omitempty" doc:"Maximum time to wait for the first message. Default 0s (do not wait)."`
}

// Waits returns how long the request may block for messages. Request deadlines must allow for this time.
func (r *LogRequest) Waits() time.Duration { return time.Duration(r.Wait) }

// LogPage is a page of an event log.
type LogPage struct {
	Messages []Message `json:"messages" doc:"Messages in log order. A message's ID is its position."`
	Next     uint64    `json:"next" doc:"Position at which to continue reading."`
}
