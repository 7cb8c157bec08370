package declaration

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"nekoq/internal/rabbitpolicy"
	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
)

const (
	maxPatternBytes    = 4 << 10
	maxDefinitionBytes = 2 << 10
)

var policyTargets = []string{"all", "queues", "classic_queues", "quorum_queues", "exchanges"}

// PolicyID fills in the default virtual host.
func PolicyID(id api.PolicyID) topology.PolicyID {
	return topology.PolicyID{Host: cmp.Or(id.VirtualHost, vhost.Default), Name: id.Name, Operator: id.Operator}
}

// ParsePolicy validates a policy, and returns its command.
func ParsePolicy(req *api.SetPolicyRequest) (*amqptable.SetPolicy, error) {
	spec := topology.PolicySpec{Pattern: req.Pattern, ApplyTo: cmp.Or(req.ApplyTo, "all"), Priority: req.Priority}
	switch {
	case req.Name == "" || len(req.Name) > api.MaxResourceName || !utf8.ValidString(req.Name) || strings.ContainsFunc(req.Name, unicode.IsControl):
		return nil, errs.Invalid("name", req.Name, "1 to 255 bytes of UTF-8 without control characters")
	case !slices.Contains(policyTargets, spec.ApplyTo):
		return nil, errs.Invalid("apply_to", req.ApplyTo, strings.Join(policyTargets, " or "))
	case req.Operator && spec.ApplyTo == "exchanges":
		return nil, errs.Invalid("apply_to", req.ApplyTo, "queues for an operator policy")
	case len(req.Pattern) > maxPatternBytes:
		return nil, errs.New(errs.InvalidArgument, "pattern: %d bytes exceed the limit of %d; use several policies", len(req.Pattern), maxPatternBytes)
	}
	if _, err := rabbitpolicy.Compile(req.Pattern); err != nil {
		return nil, errs.New(errs.InvalidArgument, "pattern: %q is not a usable regular expression: %v", req.Pattern, err)
	}

	keys := append(slices.Clone(rabbitpolicy.QueueKeys), rabbitpolicy.AlternateKey)
	if req.Operator {
		keys = append(slices.Clone(rabbitpolicy.LimitKeys), "overflow")
	}
	definition, err := parseDefinition("definition", req.Definition, keys, rabbitpolicy.IsAboutStorage)
	if err != nil {
		return nil, err
	}
	if len(definition) == 0 {
		return nil, errs.Invalid("definition", "{}", "at least one key")
	}

	spec.Definition = valueOfJSON(definition).Text()
	return &amqptable.SetPolicy{PolicyID: PolicyID(req.PolicyID), Spec: spec, Cost: rabbitpolicy.Cost(req.Pattern), IfRevision: req.IfRevision}, nil
}

// ParseSettings validates the settings of a queue, and returns the queue that has them as its only arguments.
func ParseSettings(name string, text json.RawMessage) (*topology.AMQPQueue, error) {
	settings, err := parseDefinition("settings", text, rabbitpolicy.QueueKeys, func(string) bool { return false })
	if err != nil {
		return nil, err
	}
	if key := settings["dead-letter-routing-key"]; key != nil && settings["dead-letter-exchange"] == nil {
		return nil, errs.New(errs.InvalidArgument, "settings: dead-letter-routing-key %q has no exchange; also set dead-letter-exchange", key)
	}

	queue := Queue{Name: name}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		queue.Arguments = queue.Arguments.Append("x-"+key, valueOfJSON(settings[key]))
	}
	parsed, err := queue.Parse(topology.Client{})
	if err != nil {
		return nil, err
	}
	return parsed.Definition, nil
}

// SettingsOf returns the settings of a queue under the keys that ParseSettings takes.
func SettingsOf(q *topology.AMQPQueue) (settings content.Table) {
	for name, value := range q.Settings.All() {
		settings = settings.Append(strings.TrimPrefix(string(name), "x-"), value)
	}
	return settings
}

func parseDefinition(field string, text json.RawMessage, keys []string, ignored func(key string) bool) (map[string]any, error) {
	if len(text) > maxDefinitionBytes {
		return nil, errs.New(errs.InvalidArgument, "%s: %d bytes exceed the limit of %d; remove keys", field, len(text), maxDefinitionBytes)
	}
	definition := objectOf(string(text))
	if _, err := tableOfJSON(field, text); err != nil || definition == nil {
		return nil, errs.Invalid(field, string(text), `a JSON object such as {"message-ttl": 60000}`)
	}

	for _, key := range slices.Sorted(maps.Keys(definition)) {
		if ignored(key) {
			continue
		}
		if !slices.Contains(keys, key) {
			return nil, errs.New(errs.InvalidArgument, "%s: unsupported key %q; use %s", field, key, strings.Join(keys, ", "))
		}
		if err := checkPolicyValue(key, valueOfJSON(definition[key])); err != nil {
			return nil, errs.New(errs.InvalidArgument, "%s: %s: %v", field, key, err)
		}
	}
	return definition, nil
}

func checkPolicyValue(key string, value content.Value) error {
	if name, _ := value.AsString(); strings.HasSuffix(key, "-exchange") && name != topology.DefaultExchange {
		if err := checkShortString(value); err != nil {
			return err
		}
		return api.CheckResourceName("name", name)
	}

	_, isInteger := value.AsInt()
	if !isInteger && slices.Contains(rabbitpolicy.DurationKeys, key) {
		return fmt.Errorf("expected an integer number of milliseconds, got %q", value.Text())
	}
	if !isInteger && slices.Contains(rabbitpolicy.LimitKeys, key) {
		return fmt.Errorf("expected an integer, got %q", value.Text())
	}

	for _, argument := range queueArguments {
		if argument.name == "x-"+key {
			return argument.check(value)
		}
	}
	return checkShortString(value)
}

// objectOf returns nil unless text is a JSON object.
func objectOf(text string) (object map[string]any) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	if decoder.Decode(&object) != nil {
		return nil
	}
	return object
}
