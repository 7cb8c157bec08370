package rabbitmq

import (
	"encoding/json"
	"strings"
	"unicode"

	"nekoq/services/auth"
)

// The tags that grant something. Each includes Management, and Administrator includes all.
const (
	Management    = "management"
	Monitoring    = "monitoring"
	Policymaker   = "policymaker"
	Administrator = "administrator"
)

// OnTag returns the permission that a tag grants.
func OnTag(tag string) auth.Demand {
	d := auth.Demand{Action: auth.Read, Resource: auth.Resource{Service: "mq", Kind: "management", Name: tag}}
	if tag == Policymaker || tag == Administrator {
		d.Action = auth.Admin
	}
	return d
}

// Tags is a JSON list, which may also arrive as a text with commas.
type Tags []string

// UnmarshalJSON implements json.Unmarshaler.
func (t *Tags) UnmarshalJSON(data []byte) error {
	var text string
	if json.Unmarshal(data, &text) != nil {
		return json.Unmarshal(data, (*[]string)(t))
	}
	*t = strings.FieldsFunc(text, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	return nil
}
