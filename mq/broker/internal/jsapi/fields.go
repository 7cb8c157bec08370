package jsapi

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// The supported request fields. Any other field, including one that nats-server adds later, must be empty
// or have its value in defaults.
var (
	streamFields = strings.Fields(`name description subjects retention max_consumers max_msgs max_bytes max_age max_msg_size discard
		num_replicas duplicate_window allow_direct deny_delete deny_purge allow_msg_ttl metadata pedantic`)
	consumerRequestFields = strings.Fields(`stream_name config action pedantic`)
	consumerFields        = strings.Fields(`durable_name name description deliver_policy opt_start_seq opt_start_time ack_policy ack_wait
		max_deliver backoff filter_subject filter_subjects max_waiting max_ack_pending headers_only max_batch max_expires max_bytes num_replicas metadata`)
	pullFields = strings.Fields(`batch expires no_wait max_bytes idle_heartbeat`)
)

// defaults are the values that mean the same as a missing field.
var defaults = map[string]any{
	"storage": "file", "compression": "none", "persist_mode": "default", "max_msgs_per_subject": -1.0,
	"replay_policy": "instant", "priority_policy": "none",
}

// decode parses a JSON object into v, and rejects any unsupported field that is set. An empty body is an
// empty object.
func decode(body []byte, v any, supported ...string) error {
	if len(bytes.TrimSpace(body)) == 0 {
		return nil
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(body, &fields); err != nil {
		return apiError(server.JSInvalidJSONErr, "invalid JSON: %.200v", err)
	}

	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if !slices.Contains(supported, name) {
			var value any
			if json.Unmarshal(fields[name], &value) != nil || (!isEmpty(value) && value != defaults[name]) {
				return unsupported(name, "omit it, or use a stream outside the domain")
			}
			continue
		}

		// One field at a time, so that the error can name it.
		if err := json.Unmarshal(slices.Concat([]byte(`{"`+name+`":`), fields[name], []byte("}")), v); err != nil &&
			string(fields[name]) != "null" {
			return apiError(server.JSInvalidJSONErr, "%s: invalid JSON: %.200v", name, err)
		}
	}
	return nil
}

func isEmpty(value any) bool {
	switch v := value.(type) {
	case []any:
		return len(v) == 0
	case map[string]any:
		return !slices.ContainsFunc(slices.Collect(maps.Values(v)), func(field any) bool { return !isEmpty(field) })
	}
	return value == nil || value == false || value == 0.0 || value == ""
}

// userMetadata returns metadata without the keys that servers set, which clients send back.
func userMetadata(metadata map[string]string) (map[string]string, error) {
	maps.DeleteFunc(metadata, func(key, _ string) bool { return strings.HasPrefix(key, "_nats.") })

	size := 0
	for key, value := range metadata {
		size += len(key) + len(value)
	}
	if size > server.JSMaxMetadataLen {
		return nil, apiError(server.JSBadRequestErr, "metadata: %d bytes, over the limit of %d", size, server.JSMaxMetadataLen)
	}
	return metadata, nil
}

// Limits of the lists in a configuration, which every node keeps in memory.
const (
	maxSubjects     = 1000
	maxSubjectBytes = 1024
)

func checkSubjectList(field string, subjects []string) error {
	if len(subjects) > maxSubjects {
		return apiError(server.JSBadRequestErr, "%s: %d subjects, over the limit of %d; use wildcards", field, len(subjects), maxSubjects)
	}
	for _, subject := range subjects {
		if len(subject) > maxSubjectBytes || !server.IsValidSubject(subject) {
			return apiError(server.JSStreamInvalidConfigF, "%s: %.200q is not a valid subject of up to %d bytes", field, subject, maxSubjectBytes)
		}
	}
	return nil
}

// encode returns a configuration as it is stored and compared.
func encode(config any) string {
	text, _ := json.Marshal(config) // cannot fail for the API's types
	return string(text)
}

// orUnlimited returns -1, which is JetStream's "no limit", for each value that is not positive.
func orUnlimited[T int | int32 | int64](limit T) T {
	if limit <= 0 {
		return -1
	}
	return limit
}
