package kafka

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	mqapi "nekoq/mq/api"
	"nekoq/mq/cloudevents"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/tracecontext"
)

const (
	attributePrefix = "ce_"
	tokenHeader     = "nekoq-token"

	// These attributes keep what an event has no place for. The sink turns them back.
	keyAttribute       = "kafkakey"
	binaryKeyAttribute = "kafkakeybase64"
	tombstoneAttribute = "kafkatombstone"
)

// decoder converts the records of one topic.
type decoder struct {
	source, topic string
	idPrefix      string // differs between topics, also those of one name
}

// decode returns the event that a record holds in binary or structured mode, or else makes one.
func (d *decoder) decode(in *kgo.Record) connector.Record {
	out, isEvent, err := decodeEvent(in)
	if !isEvent || err != nil {
		out = d.wrap(in)
	}
	if err == nil && len(out.Data) > api.MaxRecordBytes {
		err = fmt.Errorf("the value has %d bytes, and the limit is %d MiB", len(out.Data), api.MaxRecordBytes>>20)
	}
	if err != nil {
		out.Err = fmt.Errorf("topic %s, partition %d, offset %d: %w", d.topic, in.Partition, in.Offset, err)
	}

	var binary *mqapi.BinaryHeaders
	if out.Headers, binary = mqapi.EncodeBinaryHeaders(out.Headers); binary != nil {
		out.Original = &connector.Original{Properties: binary.Properties, Headers: binary.Text, Partial: true}
	}

	if isText(in.Key) {
		out.SetAttribute(keyAttribute, string(in.Key))
	} else if len(in.Key) > 0 {
		out.SetAttribute(binaryKeyAttribute, base64.StdEncoding.EncodeToString(in.Key))
	}
	if in.Value == nil {
		out.SetAttribute(tombstoneAttribute, "true")
	}
	return out
}

// isText reports whether a key is valid as the value of an attribute.
func isText(key []byte) bool {
	return len(key) > 0 && utf8.Valid(key) && !slices.ContainsFunc(key, func(c byte) bool { return c < ' ' || c == 0x7f })
}

func headerValue(r *kgo.Record, name string) string {
	for _, h := range r.Headers {
		if strings.EqualFold(h.Key, name) {
			return string(h.Value)
		}
	}
	return ""
}

func decodeEvent(in *kgo.Record) (out connector.Record, isEvent bool, err error) {
	m := mqapi.NewMessage{Content: mqapi.Content{Data: in.Value}}
	contentType := headerValue(in, cloudevents.ContentType)

	switch kind := cloudevents.MediaType(contentType); {
	case kind == cloudevents.Type:
		messages, err := cloudevents.OfJSON(in.Value, false)
		if err != nil {
			return out, true, err
		}
		m = messages[0]
	case strings.HasPrefix(kind, "application/cloudevents"):
		return out, true, fmt.Errorf("the event format %s is not supported; use binary mode or %s", kind, cloudevents.Type)
	case headerValue(in, attributePrefix+"specversion") == "":
		return out, false, nil
	default:
		for _, h := range in.Headers {
			if name, ok := strings.CutPrefix(h.Key, attributePrefix); ok {
				m.Headers = append(m.Headers, cloudevents.HeaderOf(name, string(h.Value)))
			}
		}
		if contentType != "" && cloudevents.Attribute(m.Headers, "datacontenttype") == "" {
			m.Headers = append(m.Headers, cloudevents.HeaderOf("datacontenttype", contentType))
		}
		if err := cloudevents.Complete(&m); err != nil {
			return out, true, err
		}
	}

	for _, h := range in.Headers {
		if !strings.HasPrefix(h.Key, attributePrefix) {
			m.Headers = appendHeader(m.Headers, h)
		}
	}
	return connector.Record{Key: m.Key, Headers: m.Headers, Data: m.Data}, true, nil
}

// wrap makes an event of a plain record.
func (d *decoder) wrap(in *kgo.Record) connector.Record {
	var more mqapi.Headers
	if in.Timestamp.UnixMilli() > 0 && in.Timestamp.Year() <= 9999 {
		more = append(more, cloudevents.HeaderOf("time", in.Timestamp.UTC().Format(time.RFC3339Nano)))
	}
	for _, h := range in.Headers {
		more = appendHeader(more, h)
	}

	subject := ""
	if isText(in.Key) {
		subject = string(in.Key)
	}
	contentType := headerValue(in, cloudevents.ContentType)
	if contentType == "" {
		contentType = cloudevents.GuessType(in.Value)
	}
	id := fmt.Sprintf("%s-%d-%d", d.idPrefix, in.Partition, in.Offset)
	return connector.NewKind(d.source, d.topic, contentType).Record(id, subject, in.Value, more...)
}

// appendHeader keeps a header of Kafka. It renames one that could be taken for an attribute.
func appendHeader(headers mqapi.Headers, h kgo.RecordHeader) mqapi.Headers {
	switch name := strings.ToLower(h.Key); {
	case name == cloudevents.ContentType || name == tokenHeader:
		return headers
	case name == "" || strings.HasPrefix(name, "ce-") || strings.HasPrefix(name, attributePrefix):
		h.Key = "kafka-" + h.Key
	}
	return append(headers, mqapi.Header{Name: h.Key, Value: string(h.Value)})
}

// encode returns a record in binary mode. Its key is the one that it had in Kafka, or else its
// partitionkey or subject.
func encode(in *connector.Record, token []byte) (*kgo.Record, error) {
	out := &kgo.Record{Value: in.Data, Headers: make([]kgo.RecordHeader, 0, len(in.Headers)+1)}
	if len(in.Data) == 0 {
		out.Value = []byte{}
		if in.Attribute(tombstoneAttribute) == "true" {
			out.Value = nil
		}
	}

	if key := in.Attribute(binaryKeyAttribute); key != "" {
		var err error
		if out.Key, err = base64.StdEncoding.DecodeString(key); err != nil {
			return nil, fmt.Errorf("the attribute %s is not in base64: %w", binaryKeyAttribute, err)
		}
	}
	for _, name := range []string{keyAttribute, "partitionkey", "subject"} {
		if key := in.Attribute(name); out.Key == nil && key != "" {
			out.Key = []byte(key)
		}
	}

	headers := in.Headers
	if in.Original != nil {
		headers = mqapi.DecodeBinaryHeaders(headers, in.Original.Properties)
	}
	for i, h := range headers {
		name, isAttribute := strings.CutPrefix(strings.ToLower(h.Name), "ce-")
		switch {
		case !isAttribute && name == tokenHeader:
			continue
		case !isAttribute && strings.HasPrefix(name, attributePrefix):
			h.Name = "nekoq-header-" + h.Name
		case !isAttribute:
		case name == keyAttribute || name == binaryKeyAttribute || name == tombstoneAttribute:
			continue
		default:
			h = headerOf(name, cloudevents.Attribute(in.Headers[i:i+1], name))
		}
		out.Headers = append(out.Headers, kgo.RecordHeader{Key: h.Name, Value: []byte(h.Value)})
	}

	// Instrumented consumers read the plain headers, not the attributes.
	if headerValue(out, tracecontext.ParentHeader) == "" {
		for name, value := range tracecontext.Parse(in.Headers.Trace()).All() {
			out.Headers = append(out.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
		}
	}
	out.Headers = append(out.Headers, kgo.RecordHeader{Key: tokenHeader, Value: token})
	return out, nil
}

// headerOf returns the header of an attribute. Unlike HTTP, Kafka needs no percent-encoding.
func headerOf(name, value string) mqapi.Header {
	if h := cloudevents.HeaderOf(name, value); h.Name == cloudevents.ContentType {
		return h
	}
	return mqapi.Header{Name: attributePrefix + name, Value: value}
}
