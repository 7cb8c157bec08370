package grpcapi

import (
	"encoding/base64"
	"regexp"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"nekoq/mq/api"
	"nekoq/mq/cloudevents"
	pb "nekoq/mq/eventspb"
	"nekoq/services/errs"
)

type attribute = pb.CloudEvent_CloudEventAttributeValue

// messageOf validates a protobuf event and converts it into a message.
func messageOf(e *pb.CloudEvent) (m api.NewMessage, err error) {
	if e == nil {
		return m, errs.Invalid("event", "", "an event")
	}
	if len(e.ProtoReflect().GetUnknown()) > 0 {
		return m, errs.New(errs.UnknownField,
			"the event has fields that the protobuf format of CloudEvents 1.0.2 does not define; generate the client from events.proto")
	}

	typed := cloudevents.Typed{Attributes: map[string]cloudevents.Value{}}
	for name, text := range map[string]string{"id": e.Id, "source": e.Source, "specversion": e.SpecVersion, "type": e.Type} {
		typed.Attributes[name] = cloudevents.Value{Kind: cloudevents.String, Text: text}
	}
	for name, a := range e.Attributes {
		if _, isField := typed.Attributes[name]; isField {
			return m, errs.Invalid("attributes", name, "only optional and extension attributes; the required ones are fields of the event")
		}
		if typed.Attributes[name], err = valueOf(name, a); err != nil {
			return m, err
		}
	}

	switch data := e.Data.(type) {
	case *pb.CloudEvent_BinaryData:
		typed.DataKind, typed.Data = cloudevents.Bytes, data.BinaryData
	case *pb.CloudEvent_TextData:
		typed.DataKind, typed.Data = cloudevents.Text, []byte(data.TextData)
	case *pb.CloudEvent_ProtoData:
		if data.ProtoData.GetTypeUrl() == "" {
			return m, errs.Invalid("proto_data.type_url", "", "the type URL of the message")
		}
		typed.DataKind, typed.Data, typed.TypeURL = cloudevents.Bytes, data.ProtoData.Value, data.ProtoData.TypeUrl
	}
	return cloudevents.OfTyped(&typed)
}

func valueOf(name string, a *attribute) (v cloudevents.Value, err error) {
	switch a := a.GetAttr().(type) {
	case *pb.CloudEvent_CloudEventAttributeValue_CeBoolean:
		v.Kind, v.Text = cloudevents.Boolean, strconv.FormatBool(a.CeBoolean)
	case *pb.CloudEvent_CloudEventAttributeValue_CeInteger:
		v.Kind, v.Text = cloudevents.Integer, strconv.Itoa(int(a.CeInteger))
	case *pb.CloudEvent_CloudEventAttributeValue_CeString:
		v.Kind, v.Text = cloudevents.String, a.CeString
	case *pb.CloudEvent_CloudEventAttributeValue_CeBytes:
		v.Kind, v.Text = cloudevents.Bytes, base64.StdEncoding.EncodeToString(a.CeBytes)
	case *pb.CloudEvent_CloudEventAttributeValue_CeUri:
		v.Kind, v.Text = cloudevents.URI, a.CeUri
	case *pb.CloudEvent_CloudEventAttributeValue_CeUriRef:
		v.Kind, v.Text = cloudevents.URIReference, a.CeUriRef
	case *pb.CloudEvent_CloudEventAttributeValue_CeTimestamp:
		if !a.CeTimestamp.IsValid() {
			return v, errs.Invalid(name, a.CeTimestamp, "a timestamp in the years 1 to 9999")
		}
		v.Kind, v.Text = cloudevents.Timestamp, a.CeTimestamp.AsTime().Format(time.RFC3339Nano)
	default:
		return v, errs.Invalid(name, "", "a value of one of the seven attribute types")
	}
	return v, nil
}

// eventOf converts any message into a protobuf event.
func eventOf(m *api.Message) *pb.CloudEvent {
	traced := *m
	traced.Headers = cloudevents.WithTraceAttributes(m.Headers)
	typed := cloudevents.ToTyped(&traced)
	field := func(name string) string {
		text := typed.Attributes[name].Text
		delete(typed.Attributes, name)
		return validText(text)
	}

	e := &pb.CloudEvent{
		Id:          field("id"),
		Source:      field("source"),
		SpecVersion: field("specversion"),
		Type:        field("type"),
		Attributes:  map[string]*attribute{},
	}
	for name, v := range typed.Attributes {
		e.Attributes[name] = attributeOf(v)
	}

	switch {
	case typed.TypeURL != "":
		e.Data = &pb.CloudEvent_ProtoData{ProtoData: &anypb.Any{TypeUrl: validText(typed.TypeURL), Value: typed.Data}}
	case typed.DataKind == cloudevents.Text:
		e.Data = &pb.CloudEvent_TextData{TextData: string(typed.Data)}
	case typed.DataKind == cloudevents.Bytes:
		e.Data = &pb.CloudEvent_BinaryData{BinaryData: typed.Data}
	}
	return e
}

var belowNanoseconds = regexp.MustCompile(`\.\d{9}0*[1-9]`)

// attributeOf converts a value into a protobuf attribute. It falls back to a string if the declared type
// cannot hold the value, such as a leap second.
func attributeOf(v cloudevents.Value) *attribute {
	text := validText(v.Text)
	a := &attribute{Attr: &pb.CloudEvent_CloudEventAttributeValue_CeString{CeString: text}}

	switch v.Kind {
	case cloudevents.Boolean:
		if text == "true" || text == "false" {
			a.Attr = &pb.CloudEvent_CloudEventAttributeValue_CeBoolean{CeBoolean: text == "true"}
		}
	case cloudevents.Integer:
		if n, err := strconv.ParseInt(text, 10, 32); err == nil {
			a.Attr = &pb.CloudEvent_CloudEventAttributeValue_CeInteger{CeInteger: int32(n)}
		}
	case cloudevents.Bytes:
		if b, err := base64.StdEncoding.DecodeString(text); err == nil {
			a.Attr = &pb.CloudEvent_CloudEventAttributeValue_CeBytes{CeBytes: b}
		}
	case cloudevents.URI:
		a.Attr = &pb.CloudEvent_CloudEventAttributeValue_CeUri{CeUri: text}
	case cloudevents.URIReference:
		a.Attr = &pb.CloudEvent_CloudEventAttributeValue_CeUriRef{CeUriRef: text}
	case cloudevents.Timestamp:
		t, err := time.Parse(time.RFC3339, strings.ToUpper(text))
		if at := timestamppb.New(t); err == nil && at.IsValid() && !belowNanoseconds.MatchString(text) {
			a.Attr = &pb.CloudEvent_CloudEventAttributeValue_CeTimestamp{CeTimestamp: at}
		}
	}
	return a
}

// validText replaces invalid UTF-8, which other protocols accept. A single invalid protobuf string would
// end the whole subscription.
func validText(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }
