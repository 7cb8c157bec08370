package api

import (
	"encoding/json"
	"fmt"
	"strings"

	"nekoq/services/errs"
)

// MaxFilterAttributes limits the attributes of one search.
const MaxFilterAttributes = 16

// A search finds the names of scopes and events under the keys that OpenTelemetry's semantic conventions give them.
const (
	ScopeNameKey = "otel.scope.name"
	EventNameKey = "otel.event.name"
)

// AttributeFilter returns the value of FindRequest.Attributes or LogsRequest.Attributes that requires all these attributes.
func AttributeFilter(attributes ...Attribute) string {
	pairs := make([]string, len(attributes))
	for i, a := range attributes {
		pairs[i] = quote(a.Key) + "=" + quote(a.Value)
	}
	return strings.Join(pairs, " ")
}

// ParseAttributeFilter parses KEY=VALUE pairs that are separated by spaces. A key or a value may be in double
// quotes, with the escapes of a JSON string.
func ParseAttributeFilter(filter string) (attributes []Attribute, err error) {
	for rest := strings.TrimLeft(filter, " "); rest != ""; rest = strings.TrimLeft(rest, " ") {
		key, afterKey, keyOK := cutWord(rest, "= ")
		afterEquals, hasEquals := strings.CutPrefix(afterKey, "=")
		value, afterValue, valueOK := cutWord(afterEquals, " ")
		rest = afterValue

		isPair := keyOK && key != "" && hasEquals && valueOK
		isSeparated := rest == "" || rest[0] == ' '
		if !isPair || !isSeparated {
			return nil, errs.Invalid("attributes", filter, `KEY=VALUE pairs separated by spaces, such as order.id=4711 user.name="Ann Lee"`)
		}

		if attributes = append(attributes, Attribute{key, value}); len(attributes) > MaxFilterAttributes {
			return nil, errs.Invalid("attributes", filter, fmt.Sprintf("at most %d pairs", MaxFilterAttributes))
		}
	}
	return attributes, nil
}

// cutWord returns the quoted string at the start of text, or else the text before the first delimiter.
func cutWord(text, delimiters string) (word, rest string, ok bool) {
	if !strings.HasPrefix(text, `"`) {
		if end := strings.IndexAny(text, delimiters); end >= 0 {
			return text[:end], text[end:], true
		}
		return text, "", true
	}

	decoder := json.NewDecoder(strings.NewReader(text))
	err := decoder.Decode(&word)
	return word, text[decoder.InputOffset():], err == nil
}

func quote(text string) string {
	quoted, _ := json.Marshal(text) // a string always encodes
	return string(quoted)
}
