package api

import (
	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/record"
)

// Forward publishes the records of a pipeline. It takes the caller's word for the user_id of each original, so it
// needs the permission of a runtime.
var Forward = operation.Call[ForwardRequest, Published]{
	Name: "mq.forward", Joins: true, Method: 0x0527, Effect: operation.Write,
	NativeOnly: "only runtimes call it", Summary: "Publish messages with the AMQP properties of their originals",
	Needs: func(r *ForwardRequest) []auth.Demand {
		asRuntime := auth.Demand{Action: auth.Write, Resource: auth.Resource{Service: "pipelines", Kind: "runtime", Name: r.Runtime}}
		if r.Queue != "" {
			return append(Enqueue.Needs(&EnqueueRequest{Queue: r.Queue}), asRuntime)
		}
		return append(onTopic(auth.Write, r.Topic), asRuntime)
	},
}

// ForwardRequest publishes a batch of messages atomically, to a topic or straight to a queue.
type ForwardRequest struct {
	Runtime   string       `json:"runtime" maxBytes:"128" doc:"Name of the calling runtime."`
	Topic     string       `json:"topic,omitempty" maxBytes:"521" doc:"Name of the topic, unless a queue is named."`
	Queue     string       `json:"queue,omitempty" maxBytes:"521" doc:"Name of the queue, which also becomes the routing key."`
	Messages  []NewMessage `json:"messages" maxCount:"1000" doc:"Messages to publish, from 1 to 1,000."`
	Originals []Original   `json:"originals,omitempty" maxCount:"1000" doc:"The original of each message, at the same index."`
}

// Original is the AMQP message from which another was made. The zero value stands for none.
type Original struct {
	Properties []byte  `json:"properties,omitempty" maxBytes:"17825792" doc:"Property flags and property list of the content header."`
	Headers    Headers `json:"headers,omitempty" maxCount:"4096" doc:"The headers before they were changed. Omitted if they were not."`
	Edited     bool    `json:"edited,omitempty" doc:"Whether a user has changed the body or the headers."`
	Editor     string  `json:"editor,omitempty" maxBytes:"1024" doc:"Name of that user."`
}

var maxOriginals = operation.ListLimit[ForwardRequest]("Originals")

// Append appends the binary encoding of r to b.
func (r *ForwardRequest) Append(b []byte) []byte {
	b = record.AppendBytes(record.AppendBytes(b, r.Runtime), r.Queue)
	b = record.AppendUints(b, uint64(len(r.Originals)))
	for i := range r.Originals {
		o := &r.Originals[i]
		b = appendHeaders(record.AppendBytes(b, o.Properties), o.Headers)
		b = record.AppendBytes(record.AppendBool(b, o.Edited), o.Editor)
	}

	publish := PublishRequest{Topic: r.Topic, Messages: r.Messages}
	return publish.Append(b)
}

// Decode parses the encoding written by Append. Properties and bodies alias b.
func (r *ForwardRequest) Decode(b []byte) error {
	d := record.NewReader(b)
	r.Runtime = string(d.Bytes())
	r.Queue = string(d.Bytes())
	d.Within(maxOriginals)
	r.Originals = make([]Original, d.CountOf(4))
	for i := range r.Originals {
		o := &r.Originals[i]
		o.Properties = d.Bytes()
		d.Within(maxHeaders)
		o.Headers = readHeaders(&d)
		o.Edited = d.Bool()
		o.Editor = string(d.Bytes())
	}
	rest := d.Rest()
	if err := readError(&d, "forward"); err != nil {
		return err
	}

	var publish PublishRequest
	if err := publish.Decode(rest); err != nil {
		return err
	}
	r.Topic = publish.Topic
	r.Messages = publish.Messages
	return nil
}
