package manifestfile

import (
	"slices"
	"strconv"
	"strings"

	"nekoq/internal/filevalue"
	"nekoq/internal/rabbitpolicy"
	"nekoq/manifest/api"
	"nekoq/services/fielddiff"
	"nekoq/services/operation"
	"nekoq/warehouse/config/bind"
	"nekoq/warehouse/config/format"
)

// Requests have some durations as numbers: those of a policy in milliseconds, and the threshold of an alert
// on a latency or an age in seconds. A file writes them like all others.

// policyFields names the field that has the keys of a policy, by list.
var policyFields = map[string]string{"policies": "definition", "queues": "settings"}

// filterOf returns the filter for the items of a list.
func (f *Files) filterOf(list string) bind.Filter {
	return func(v bind.Value) (*format.Node, error) {
		switch {
		case v.Path == policyFields[list] && v.Node.Kind == format.Map:
			return f.readPolicyDurations(v)
		case list == "alerts" && v.Path == "above" && hasThresholdInSeconds(v.Struct):
			return f.readThreshold(v), nil
		}
		return f.values.Filter(v)
	}
}

// readPolicyDurations returns a copy of a policy's keys with milliseconds in place of durations.
func (f *Files) readPolicyDurations(keys bind.Value) (*format.Node, error) {
	converted := &format.Node{Kind: format.Map, Line: keys.Node.Line, Fields: slices.Clone(keys.Node.Fields)}
	for i, field := range converted.Fields {
		if !slices.Contains(rabbitpolicy.DurationKeys, field.Name) || field.Value.Kind != format.Scalar {
			continue
		}
		v := bind.Value{Node: field.Value, File: keys.File, Line: field.Line, Path: keys.Path + "." + field.Name}

		text := field.Value.Text
		milliseconds, err := rabbitpolicy.ParseMilliseconds(text)
		if err != nil {
			return nil, v.Error(err.Error())
		}
		if milliseconds != 0 && filevalue.IsBare(text) {
			f.values.NoteBareNumber(v, "milliseconds", rabbitpolicy.FormatMilliseconds(milliseconds))
		}
		converted.Fields[i].Value = &format.Node{Kind: format.Scalar, Line: field.Line, Text: strconv.FormatInt(milliseconds, 10)}
	}
	return converted, nil
}

func hasThresholdInSeconds(item *format.Node) bool {
	on := bind.Lookup(item, "on")
	return on != nil && (on.Text == "p99" || on.Text == "oldest_message")
}

// readThreshold returns the threshold of an alert in seconds, or as it is if it is no duration.
func (f *Files) readThreshold(v bind.Value) *format.Node {
	f.values.NoteBareSeconds(v)

	d, err := operation.ParseDuration(v.Node.Text)
	if err != nil || filevalue.IsBare(v.Node.Text) {
		return v.Node
	}
	return &format.Node{Kind: format.Scalar, Line: v.Line, Text: strconv.FormatFloat(float64(d)/1e9, 'f', -1, 64)}
}

// writeDurations gives the numbers of an exported item their units.
func writeDurations(list string, item *format.Node) {
	write := func(n *format.Node, duration string) {
		n.Text = duration
		n.Quoted = true
	}

	for _, key := range rabbitpolicy.DurationKeys {
		if n := item.Get(policyFields[list]).Get(key); n != nil {
			if milliseconds, err := strconv.ParseInt(n.Text, 10, 64); err == nil {
				write(n, rabbitpolicy.FormatMilliseconds(milliseconds))
			}
		}
	}

	if n := item.Get("above"); n != nil && list == "alerts" && hasThresholdInSeconds(item) {
		d, err := operation.ParseDuration(n.Text)
		seconds, _ := strconv.ParseFloat(n.Text, 64)
		if err == nil && float64(d)/1e9 == seconds { // a fraction of a nanosecond stays a number
			write(n, d.String())
		}
	}
}

// FieldsWithUnits returns the changed fields of an item, with durations in place of a policy's milliseconds.
func FieldsWithUnits(change api.ItemChange) []fielddiff.FieldChange {
	withUnit := func(value string) string {
		milliseconds, err := strconv.ParseInt(value, 10, 64)
		if err != nil {
			return value
		}
		return strconv.Quote(rabbitpolicy.FormatMilliseconds(milliseconds))
	}

	fields := slices.Clone(change.Fields)
	for i, field := range fields {
		holder, key, _ := strings.Cut(field.Path, ".")
		if holder == policyFields[change.List] && slices.Contains(rabbitpolicy.DurationKeys, key) {
			fields[i].Before = withUnit(field.Before)
			fields[i].After = withUnit(field.After)
		}
	}
	return fields
}
