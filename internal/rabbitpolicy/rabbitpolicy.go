// Package rabbitpolicy has RabbitMQ's rules for policies: which objects a policy covers, and how its keys
// combine with their arguments. The messaging service and the migration share it. Definitions and arguments
// are decoded JSON objects whose numbers are json.Number.
package rabbitpolicy

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The types of queues.
const (
	Classic = "classic"
	Quorum  = "quorum"
)

// AlternateKey is the only key for exchanges.
const AlternateKey = "alternate-exchange"

var (
	// LimitKeys are the keys of which the lowest value wins.
	LimitKeys = []string{"expires", "message-ttl", "max-length", "max-length-bytes", "delivery-limit", "consumer-timeout"}
	// QueueKeys stand for the queue argument with the prefix "x-".
	QueueKeys = slices.Concat(LimitKeys, []string{"overflow", "dead-letter-exchange", "dead-letter-routing-key", "dead-letter-strategy"})

	storageKeys = strings.Fields(`ha-mode ha-params ha-sync-mode ha-sync-batch-size ha-promote-on-shutdown ha-promote-on-failure
		queue-mode queue-version queue-master-locator queue-leader-locator max-in-memory-length max-in-memory-bytes target-group-size`)
)

// IsAboutStorage reports whether a key is about replication or storage, which NekoQ does the same for all queues.
func IsAboutStorage(key string) bool { return slices.Contains(storageKeys, key) }

// IsKnown reports whether NekoQ accepts a key.
func IsKnown(key string) bool {
	return key == AlternateKey || slices.Contains(QueueKeys, key) || IsAboutStorage(key)
}

// Covers reports whether a policy is for a type of queue, or for exchanges if queueType is empty.
func Covers(applyTo string, definition map[string]any, queueType string, majorVersion int) bool {
	if queueType == "" {
		return applyTo == "all" || applyTo == "exchanges"
	}
	for key := range definition {
		if isForeign(key, queueType, majorVersion) {
			return false
		}
	}
	return applyTo == "all" || applyTo == "queues" || applyTo == queueType+"_queues"
}

// isForeign reports whether RabbitMQ skips a whole policy for a type of queue because of one key.
func isForeign(key, queueType string, majorVersion int) bool {
	switch key {
	case "max-age", "stream-max-segment-size-bytes", "initial-cluster-size":
		return queueType == Classic || queueType == Quorum
	case "max-priority", "queue-mode", "queue-master-locator", "ha-mode", "ha-params", "ha-sync-mode", "ha-promote-on-shutdown", "ha-promote-on-failure":
		return queueType == Quorum
	case "delivery-limit", "dead-letter-strategy", "target-group-size":
		return queueType == Classic
	case "queue-leader-locator":
		return queueType == Classic && majorVersion < 4
	case "max-in-memory-length", "max-in-memory-bytes":
		return queueType == Classic && majorVersion >= 4
	}
	return false
}

// Merge returns the effective definition of a policy and an operator policy. Either may be nil.
func Merge(user, operator map[string]any) map[string]any {
	merged := map[string]any{}
	maps.Copy(merged, user)
	for key, value := range operator {
		merged[key] = resolve(value, user[key])
	}
	return merged
}

// Overrides returns the arguments of a queue that its policy and operator policy add or change.
func Overrides(arguments, user, operator map[string]any, queueType string) map[string]any {
	definition := Merge(user, operator)
	effective := map[string]any{}
	for _, key := range QueueKeys {
		effective["x-"+key] = resolve(arguments["x-"+key], definition[key])
	}

	if queueType == Quorum {
		effective["x-overflow"] = resolve(definition["overflow"], arguments["x-overflow"])
	}
	if effective["x-dead-letter-exchange"] == nil {
		delete(effective, "x-dead-letter-routing-key")
	}

	maps.DeleteFunc(effective, func(name string, value any) bool { return fmt.Sprint(value) == fmt.Sprint(arguments[name]) })
	return effective
}

// resolve returns the stricter of two limits, of which a negative one is none, and the first of other values.
func resolve(first, second any) any {
	a, firstIsLimit := Integer(first)
	b, secondIsLimit := Integer(second)
	if first == nil || (firstIsLimit && secondIsLimit && uint64(b) < uint64(a)) {
		return second
	}
	return first
}

// Integer returns the value of a key or argument, if it is a whole json.Number.
func Integer(value any) (int64, bool) {
	number, _ := value.(json.Number)
	n, err := number.Int64()
	return n, err == nil
}

// IsUndefinedType reports whether a value of x-queue-type leaves the type to the virtual host.
func IsUndefinedType(queueType string) bool { return queueType == "undefined" || queueType == "" }
