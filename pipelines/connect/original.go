package connect

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	mqapi "nekoq/mq/api"
	"nekoq/mq/cloudevents"
	"nekoq/pipelines/connector"
)

// Steps see an AMQP message as an event with text headers. The record keeps the message beside that, and the node
// that publishes the record applies only the difference to it.

// recordWithOriginal is connector.RecordOf for a cluster that can forward AMQP messages.
func recordWithOriginal(m *mqapi.Message) connector.Record {
	r := connector.RecordOf(m)
	if len(m.AMQPProperties) == 0 {
		return r
	}

	r.Original = &connector.Original{Properties: m.AMQPProperties}
	if isStructured := len(r.Data) != len(m.Bytes()); isStructured {
		r.Original.Structured = &connector.Record{Headers: m.Headers, Data: m.Bytes()}
		if hops := cloudevents.Attribute(m.Headers, hopsAttribute); hops != "" {
			r.SetAttribute(hopsAttribute, hops)
		}
	}
	return r
}

// noteOriginals records how records enter the steps of a user, after their hops are counted.
func noteOriginals(records []connector.Record, user string) {
	for i := range records {
		r := &records[i]
		if r.Original == nil || r.Original.Partial {
			continue
		}

		r.Original.Headers = r.Headers
		r.Original.Data = r.Data
		r.Original.Editor = user
		if r.Original.Structured != nil {
			r.Original.Structured.SetAttribute(hopsAttribute, r.Attribute(hopsAttribute))
		}
	}
}

// outbound is a record as it is published.
type outbound struct {
	connector.Record
	original mqapi.Original // Headers is always set, if there is an original
}

// outboundOf returns a record with the body and the headers of its original, unless the steps have changed it.
func outboundOf(r connector.Record) outbound {
	from := r.Original
	if from == nil {
		return outbound{Record: r}
	}

	original := mqapi.Original{Properties: from.Properties, Headers: from.Headers}
	data := from.Data
	if from.Structured != nil {
		original.Headers = from.Structured.Headers
		data = from.Structured.Data
	}

	if bytes.Equal(r.Data, from.Data) && sameHeaders(r.Headers, from.Headers) {
		r.Headers = original.Headers
		r.Data = data
	} else {
		original.Edited = true
		original.Editor = from.Editor
	}
	return outbound{Record: r, original: original}
}

// sameHeaders ignores the order and the case of names, which a plug-in does not keep.
func sameHeaders(a, b mqapi.Headers) bool {
	if slices.Equal(a, b) {
		return true
	}

	compare := func(a, b mqapi.Header) int {
		return cmp.Or(strings.Compare(strings.ToLower(a.Name), strings.ToLower(b.Name)), strings.Compare(a.Value, b.Value))
	}
	a = slices.SortedFunc(slices.Values(a), compare)
	b = slices.SortedFunc(slices.Values(b), compare)
	return slices.CompareFunc(a, b, compare) == 0
}
