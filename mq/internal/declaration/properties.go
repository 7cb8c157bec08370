package declaration

import (
	"encoding/json"
	"math"

	"nekoq/mq/internal/content"
	"nekoq/services/errs"
)

var propertyFields = [len(content.Properties{})]struct {
	name string
	kind content.Type
}{
	content.ContentType:     {"content_type", content.TypeString},
	content.ContentEncoding: {"content_encoding", content.TypeString},
	content.Headers:         {"headers", content.TypeTable},
	content.DeliveryMode:    {"delivery_mode", content.TypeUint8},
	content.Priority:        {"priority", content.TypeUint8},
	content.CorrelationID:   {"correlation_id", content.TypeString},
	content.ReplyTo:         {"reply_to", content.TypeString},
	content.Expiration:      {"expiration", content.TypeString},
	content.MessageID:       {"message_id", content.TypeString},
	content.Time:            {"timestamp", content.TypeTimestamp},
	content.MessageType:     {"type", content.TypeString},
	content.UserID:          {"user_id", content.TypeString},
	content.AppID:           {"app_id", content.TypeString},
	content.ClusterID:       {"cluster_id", content.TypeString},
}

// PropertyTable returns the encoded properties of a stored message by name.
func PropertyTable(encoded []byte) content.Table {
	properties, _ := content.ParseProperties(encoded) // validated when they were published

	var t content.Table
	for i, field := range propertyFields {
		if properties[i] != nil {
			t = t.Append(field.name, content.Value{Type: field.kind, Data: properties[i]})
		}
	}
	return t
}

// PropertiesOfJSON encodes the properties that a JSON object names.
func PropertiesOfJSON(text json.RawMessage) ([]byte, error) {
	t, err := tableOfJSON("properties", text)
	if err != nil {
		return nil, err
	}

	var properties content.Properties
	for i, field := range propertyFields {
		value, given := t.Get(field.name)
		switch n, isInt := value.AsInt(); {
		case !given, value.Type == content.TypeNull:
		case field.kind == content.TypeUint8 && isInt && n >= 0 && n <= math.MaxUint8:
			properties[i] = []byte{byte(n)}
		case field.kind == content.TypeTimestamp && isInt && n >= 0,
			field.kind == value.Type && (field.kind == content.TypeTable || len(value.Data) <= math.MaxUint8):
			properties[i] = value.Data
		default:
			return nil, errs.Invalid("properties."+field.name, value.Text(),
				"an object for headers, 0 to 255 for delivery_mode and priority, seconds for timestamp, and otherwise a string of at most 255 bytes")
		}
		t = t.Without(field.name)
	}
	for name := range t.All() {
		return nil, errs.Invalid("properties", string(name), "a property of AMQP, such as content_type; put other names into headers")
	}
	return properties.Append(nil), nil
}
