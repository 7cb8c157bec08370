package declaration

import (
	"encoding/json"
	"strconv"

	"nekoq/internal/rabbitpolicy"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
)

// WithMilliseconds replaces the durations in a policy's definition or a queue's settings, such as "1h", with the
// milliseconds that are stored. It leaves all other checks to ParsePolicy and ParseSettings.
func WithMilliseconds(field string, text json.RawMessage) (json.RawMessage, error) {
	definition := objectOf(string(text))
	converted := false
	for _, key := range rabbitpolicy.DurationKeys {
		duration, isText := definition[key].(string)
		if !isText {
			continue
		}

		milliseconds, err := rabbitpolicy.ParseMilliseconds(duration)
		if err != nil {
			return nil, errs.New(errs.InvalidArgument, "%s: %s: %v", field, key, err)
		}
		definition[key] = json.Number(strconv.FormatInt(milliseconds, 10))
		converted = true
	}

	if !converted {
		return text, nil
	}
	return json.RawMessage(fielddiff.Text(definition)), nil
}

// RejectDurations fails if WithMilliseconds would replace anything. RabbitMQ's own API takes only numbers.
func RejectDurations(field string, text json.RawMessage) error {
	definition := objectOf(string(text))
	for _, key := range rabbitpolicy.DurationKeys {
		if duration, isText := definition[key].(string); isText {
			return errs.New(errs.InvalidArgument, "%s: %s: %v", field, key, checkPolicyValue(key, valueOfJSON(duration)))
		}
	}
	return nil
}
