package management

import (
	"bytes"
	"encoding/json"

	"nekoq/mq/internal/content"
)

// boolean is a bool that may be quoted, as rabbitmqadmin sends it.
type boolean bool

func (b *boolean) UnmarshalJSON(text []byte) error {
	return json.Unmarshal(bytes.ToLower(bytes.Trim(text, `"`)), (*bool)(b))
}

// integer is an int that may be quoted.
type integer int

func (n *integer) UnmarshalJSON(text []byte) error {
	return json.Unmarshal(bytes.Trim(text, `"`), (*int)(n))
}

func tableJSON(t content.Table) json.RawMessage { return json.RawMessage(content.Nested(t).Text()) }

func orNull(s string) any {
	if s == "" {
		return nil
	}
	return s
}
