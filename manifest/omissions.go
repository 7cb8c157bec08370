package manifest

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	hosts "nekoq/hosts/api"
	mqservice "nekoq/mq"
	mq "nekoq/mq/api"
	namingservice "nekoq/naming"
	naming "nekoq/naming/api"
	jobs "nekoq/scheduling/api"
	access "nekoq/services/access/api"
	alerts "nekoq/services/alerts/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/warehouse"
	kv "nekoq/warehouse/api"
)

// omission is something that no item describes, so that an export can only name it.
type omission struct {
	what   string
	amount uint64
}

func oneIf(condition bool, what string) omission { return omission{what, countIf(condition)} }

func countIf(condition bool) uint64 {
	if condition {
		return 1
	}
	return 0
}

// describeOmitted returns the amounts that are not 0 as a list, or "".
func describeOmitted(amounts map[string]uint64) string {
	var parts []string
	for _, what := range slices.Sorted(maps.Keys(amounts)) {
		parts = append(parts, amount(what, amounts[what])...)
	}
	return strings.Join(parts, ", ")
}

// unlisted has what a cluster stores beside the objects of the lists.
var unlisted = []struct {
	what  string
	count func(d *draft) (uint64, error)
}{
	{"keys of the key-value store", func(d *draft) (uint64, error) {
		status, err := call(d, &kv.GetStatus, &kv.StatusRequest{})
		if err != nil {
			return 0, err
		}
		return status.Keys, nil
	}},
	{"the size limit of the key-value store", countSpaceLimit},
	{"the setting that enables authentication", func(d *draft) (uint64, error) {
		return countIf(peek(d, directoryOf).Enabled), nil
	}},
	{"API tokens", countEntries(&access.ListTokens)},
	{"overrides of instances", countOverrides},
	{"alert rules for jobs", countEntries(&jobs.ListAlarms)},
	{"silences of alerts", countEntries(&alerts.ListSilences)},
	{"hosts", countEntries(&hosts.ListHosts)},
	{"JetStream streams and buckets", countStreams},
	{"MQTT sessions and retained messages", func(d *draft) (uint64, error) {
		totals, err := call(d, &mq.GetMQTT, &mq.MQTTRequest{})
		if err != nil {
			return 0, err
		}
		return totals.Sessions + totals.Retained, nil
	}},
}

// noteUnlisted names what a whole export leaves out beside its lists. A count that fails does not fail the export.
func (x *exporter) noteUnlisted(d *draft) {
	var unknown []string
	for _, u := range unlisted {
		d.incomplete = ""
		n, err := u.count(d)
		switch {
		case n > 0:
			x.notef("left out %s (%d)", u.what, n)
		case errs.Has(err, errs.ServiceOff):
		case err != nil || d.incomplete != "":
			unknown = append(unknown, u.what)
		}
	}

	if len(unknown) > 0 {
		x.notef("left out, if there are any that you cannot read now: %s", strings.Join(unknown, ", "))
	}
}

// countEntries returns the function that counts the entries of a list.
func countEntries[Q, A any](list *operation.Call[Q, A]) func(*draft) (uint64, error) {
	return func(d *draft) (n uint64, err error) {
		err = d.eachEntry(list.Name, new(Q), func(any) { n++ })
		return n, err
	}
}

func countSpaceLimit(d *draft) (uint64, error) {
	if _, err := call(d, &kv.GetStatus, &kv.StatusRequest{}); err != nil { // it needs the same permission
		return 0, err
	}
	view := d.View()
	defer view.Release()

	isSet, err := warehouse.HasOwnSpaceLimit(view)
	return countIf(isSet), err
}

// countStreams asks JetStream, because the state learns of a stream only later. It leaves out those of event logs.
func countStreams(d *draft) (uint64, error) {
	reply, err := call(d, &mq.ReadJetStream, &mq.JetStreamRequest{Subject: "$JS.API.STREAM.NAMES"})
	if err != nil {
		return 0, err
	}
	var names struct {
		Total uint64
		Error *struct{ Description string }
	}
	if err := json.Unmarshal(reply.Data, &names); err != nil {
		return 0, err
	}
	if names.Error != nil {
		return 0, errs.New(errs.Unavailable, "JetStream: %s", names.Error.Description)
	}
	return names.Total - min(names.Total, peek(d, mqservice.CountEventLogs)), nil
}

func countOverrides(d *draft) (n uint64, _ error) {
	if _, err := d.operation(naming.List.Name); err != nil {
		return 0, err
	}
	for _, override := range peek(d, namingservice.Overrides) {
		if mayReadService(d, override.Area, override.Service) {
			n++
		}
	}
	return n, nil
}
