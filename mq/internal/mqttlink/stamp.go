package mqttlink

import (
	"encoding/base64"

	"nekoq/services/record"
)

// StampHeader has the Stamp of a message. The NATS listener keeps clients from setting it.
const StampHeader = "Nekoq-Mqtt-Order"

// Stamp places a message that bypasses the log among the logged messages of its publisher.
type Stamp struct {
	Source uint64 // identifies the listener that has sent it
	Mark   uint64 // the number of that listener's latest mark
	After  uint64 // the position in the log that subscribers must have reached first
}

// Fields defines the encoding.
func (s *Stamp) Fields(c *record.Codec) {
	c.Uint(&s.Source)
	c.Uint(&s.Mark)
	c.Uint(&s.After)
}

// Header returns the value of StampHeader.
func (s Stamp) Header() string { return base64.RawStdEncoding.EncodeToString(record.Encode(&s)) }

// ParseStamp decodes the value of StampHeader.
func ParseStamp(header string) (s Stamp, ok bool) {
	encoded, err := base64.RawStdEncoding.DecodeString(header)
	if err != nil || len(encoded) == 0 {
		return s, false
	}
	s, err = record.Decode[Stamp](encoded)
	return s, err == nil
}
