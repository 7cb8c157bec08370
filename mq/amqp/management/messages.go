package management

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"unicode/utf8"

	"nekoq/internal/vhost"
	"nekoq/mq/amqp"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/declaration"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
)

const (
	maxGetBytes        = 8 << 20
	maxPropertiesBytes = 64 << 10
)

var messageRoutes = []route{
	{pattern: "POST exchanges/{vhost}/{exchange}/publish", tag: management, handle: publish},
	{pattern: "POST queues/{vhost}/{queue}/get", tag: management, handle: getMessages},
}

func publish(r *request) (any, error) {
	var body struct {
		RoutingKey string `json:"routing_key"`
		Properties json.RawMessage
		Payload    *string
		Encoding   string `json:"payload_encoding"`
	}
	r.route.maxBody = 2*int64(r.Service.MaxMessageBytes(topology.DefaultExchange)) + defaultMaxBody
	err := r.decode(&body)
	switch {
	case err != nil:
		return nil, err
	case body.Payload == nil:
		return nil, errs.New(errs.InvalidArgument, "payload: the field is required")
	case body.Encoding != "string" && body.Encoding != "base64":
		return nil, errs.Invalid("payload_encoding", body.Encoding, "string or base64")
	case len(body.RoutingKey) > math.MaxUint8:
		return nil, errs.Invalid("routing_key", body.RoutingKey, "at most 255 bytes")
	case len(body.Properties) > maxPropertiesBytes:
		return nil, errs.New(errs.TooLarge, "properties: %d bytes exceed the limit of %d", len(body.Properties), maxPropertiesBytes)
	}

	m := &frame.BasicPublish{Exchange: vhost.Local(r.exchange("exchange")), RoutingKey: body.RoutingKey}
	if body.Encoding == "string" {
		m.Body = []byte(*body.Payload)
	} else if m.Body, err = base64.StdEncoding.DecodeString(*body.Payload); err != nil {
		return nil, errs.New(errs.InvalidArgument, "payload: %v", err)
	}
	if m.Properties, err = declaration.PropertiesOfJSON(body.Properties); err != nil {
		return nil, err
	}

	result := object{}
	return result, r.withChannel(func(ch amqp.LocalChannel) (err error) {
		result["routed"], err = ch.Publish(m)
		return err
	})
}

// ackModes requeue without counting the delivery, so that looking at a message never uses up its delivery limit.
var ackModes = map[string]queuetable.Action{
	"ack_requeue_true": queuetable.Return, "reject_requeue_true": queuetable.Return,
	"ack_requeue_false": queuetable.Ack, "reject_requeue_false": queuetable.Reject,
}

func getMessages(r *request) (any, error) {
	body := struct {
		Count, Truncate   integer
		AckMode, Encoding string
	}{Truncate: math.MaxInt, Encoding: "auto"}
	err := r.decode(&body)
	action, known := ackModes[body.AckMode]
	switch {
	case err != nil:
		return nil, err
	case !known:
		return nil, errs.Invalid("ackmode", body.AckMode, "ack_requeue_true, ack_requeue_false, reject_requeue_true or reject_requeue_false")
	case body.Count < 1 || body.Count > queuetable.MaxTake:
		return nil, errs.Invalid("count", body.Count, fmt.Sprint("1 to ", queuetable.MaxTake))
	case body.Encoding != "auto" && body.Encoding != "base64":
		return nil, errs.Invalid("encoding", body.Encoding, "auto or base64")
	case body.Truncate < 0:
		return nil, errs.Invalid("truncate", body.Truncate, "0 or more bytes")
	}

	return nil, r.withChannel(func(ch amqp.LocalChannel) error {
		return ch.Get(r.PathValue("queue"), int(body.Count), maxGetBytes, action, func(messages []frame.BasicGetOk) error {
			return r.sendEarly(describeMessages(messages, int(body.Truncate), body.Encoding))
		})
	})
}

func describeMessages(messages []frame.BasicGetOk, truncate int, encoding string) []object {
	items := make([]object, len(messages))
	for i, m := range messages {
		payload := m.Body[:min(len(m.Body), truncate)]
		items[i] = object{
			"exchange": m.Exchange, "routing_key": m.RoutingKey, "redelivered": m.Redelivered, "message_count": m.MessageCount,
			"properties": tableJSON(declaration.PropertyTable(m.Properties)), "payload_bytes": len(m.Body),
		}
		if encoding == "auto" && utf8.Valid(payload) {
			items[i]["payload"] = string(payload)
			items[i]["payload_encoding"] = "string"
		} else {
			items[i]["payload"] = base64.StdEncoding.EncodeToString(payload)
			items[i]["payload_encoding"] = "base64"
		}
	}
	return items
}
