package mqtt

import (
	"encoding/base64"
	"strings"

	"nekoq/mq/api"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/mqttlink"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/mqtt/internal/packet"
)

// Other protocols get the properties of MQTT 5 as headers, and the reverse. A user property keeps its name.

var propertyHeaders = map[packet.PropertyID]string{
	packet.PayloadFormat:   "Mqtt-Payload-Format",
	packet.ContentType:     "Content-Type",
	packet.ResponseTopic:   "Mqtt-Response-Topic",
	packet.CorrelationData: "Mqtt-Correlation-Data", // in base64
}

// maxHeaders limits the headers that are derived from one message, as stored.MaxDerivedBytes does their size.
const maxHeaders = 1000

var lineBreaks = strings.NewReplacer("\r", " ", "\n", " ")

// headersOf leaves out the user properties that a server would act on.
func headersOf(properties packet.Properties) (headers api.Headers) {
	size := 0
	for p := range properties.All() {
		h := api.Header{Name: propertyHeaders[p.ID], Value: lineBreaks.Replace(string(p.Value))}
		switch p.ID {
		case packet.UserProperty:
			h.Name = content.EscapeHeaderName(p.Name)
		case packet.PayloadFormat:
			h.Value = string(rune('0' + p.Number))
		case packet.CorrelationData:
			h.Value = base64.StdEncoding.EncodeToString(p.Value)
		}

		next := size + len(h.Name) + len(h.Value) + len(": \r\n")
		if h.Name != "" && !isInternalHeader(h.Name) && !hasPrefixFold(h.Name, "Nats-") && next <= stored.MaxDerivedBytes && len(headers) < maxHeaders {
			headers = append(headers, h)
			size = next
		}
	}
	return headers
}

// propertiesOf leaves out the headers that MQTT cannot express.
func propertiesOf(headers api.Headers) (properties packet.Properties) {
	seen := map[packet.PropertyID]bool{}
	for _, h := range headers {
		p, isProperty := propertyOf(h)
		if !isProperty || seen[p.ID] {
			p = packet.Property{ID: packet.UserProperty, Name: []byte(h.Name), Value: []byte(h.Value)}
		}
		seen[p.ID] = true

		if !isInternalHeader(h.Name) && packet.IsText([]byte(h.Name)) && packet.IsText([]byte(h.Value)) {
			properties = properties.Append(p)
		}
		if len(properties) > stored.MaxDerivedBytes {
			break
		}
	}
	return properties
}

// propertyOf returns the property that has a header of its own.
func propertyOf(h api.Header) (_ packet.Property, ok bool) {
	switch {
	case strings.EqualFold(h.Name, propertyHeaders[packet.ContentType]):
		return packet.Property{ID: packet.ContentType, Value: []byte(h.Value)}, true
	case h.Name == propertyHeaders[packet.ResponseTopic]:
		return packet.Property{ID: packet.ResponseTopic, Value: []byte(h.Value)}, mqtttopic.IsName(h.Value)
	case h.Name == propertyHeaders[packet.CorrelationData]:
		data, err := base64.StdEncoding.DecodeString(h.Value)
		return packet.Property{ID: packet.CorrelationData, Value: data}, err == nil
	case h.Name == propertyHeaders[packet.PayloadFormat] && (h.Value == "0" || h.Value == "1"):
		return packet.Property{ID: packet.PayloadFormat, Number: uint32(h.Value[0] - '0')}, true
	}
	return packet.Property{}, false
}

func isInternalHeader(name string) bool {
	return hasPrefixFold(name, "Nekoq-") || strings.EqualFold(name, mqttlink.QoSHeader) || strings.EqualFold(name, "Nats-Request-Info")
}

func hasPrefixFold(s, prefix string) bool {
	return len(s) >= len(prefix) && strings.EqualFold(s[:len(prefix)], prefix)
}
