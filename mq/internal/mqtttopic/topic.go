// Package mqtttopic has the rules for MQTT's topic names and filters: their syntax, how they match, and
// their NATS subjects. Appliers use it, so its results must not change. Comments cite the statements of MQTT 5.0.
package mqtttopic

import (
	"strings"

	"nekoq/services/errs"
)

// The limits of a topic name or filter.
const (
	MaxBytes  = 4096
	MaxLevels = 200
)

// The prefixes of the filters that divide messages among their subscribers.
const (
	SharePrefix = "$share/"
	QueuePrefix = "$queue/"
)

// IsDivided reports whether a filter has one of those prefixes.
func IsDivided(filter string) bool {
	return strings.HasPrefix(filter, SharePrefix) || strings.HasPrefix(filter, QueuePrefix)
}

// IsName reports whether a text has the syntax of a topic name [MQTT-4.7.0-1] [MQTT-4.7.3-1].
func IsName(text string) bool { return text != "" && !strings.ContainsAny(text, "+#") }

// IsFilter reports whether a text has the syntax of a topic filter.
func IsFilter(text string) bool {
	if text == "" { // [MQTT-4.7.3-1]
		return false
	}

	for {
		level, rest, more := strings.Cut(text, "/")
		switch {
		case len(level) > 1 && strings.ContainsAny(level, "+#"): // a wildcard is a whole level [MQTT-4.7.1-1] [MQTT-4.7.1-2]
			return false
		case !more:
			return true
		case level == "#": // it must be the last one [MQTT-4.7.1-1]
			return false
		}
		text = rest
	}
}

// IsStatistic reports whether a filter asks for the statistics that other brokers publish. Bridges publish the
// state of their connection there themselves.
func IsStatistic(filter string) bool {
	rest, found := strings.CutPrefix(filter, "$SYS/broker/")
	level, _, _ := strings.Cut(rest, "/")
	return found && level != "connection" && level != "+" && level != "#"
}

// Levels returns the number of levels of a name or filter.
func Levels(text string) int { return strings.Count(text, "/") + 1 }

// CheckSize rejects a name or filter above the limits.
func CheckSize(text string) error {
	if levels := Levels(text); len(text) > MaxBytes || levels > MaxLevels {
		return errs.New(errs.InvalidArgument, "the topic %.60q has %d bytes and %d levels; shorten it to at most %d bytes and %d levels",
			text, len(text), levels, MaxBytes, MaxLevels)
	}
	return nil
}

// CutShare returns the filter within $share/NAME/FILTER, and any other filter unchanged.
func CutShare(text string) (filter string, shared bool) {
	rest, shared := strings.CutPrefix(text, SharePrefix)
	if !shared {
		return text, false
	}
	_, filter, _ = strings.Cut(rest, "/")
	return filter, true
}

// Matches reports whether a filter matches a topic name. Neither is normalized [MQTT-4.7.3-4].
func Matches(filter, name string) bool {
	if isHidden(name) && (filter[0] == '+' || filter[0] == '#') {
		return false
	}
	return matchesLevels(filter, name)
}

func matchesLevels(filter, name string) bool {
	for {
		want, restOfFilter, moreInFilter := strings.Cut(filter, "/")
		level, restOfName, moreInName := strings.Cut(name, "/")
		switch {
		case want == "#":
			return true
		case want != "+" && want != level:
			return false
		case !moreInName: // "#" also matches its parent
			return !moreInFilter || restOfFilter == "#"
		case !moreInFilter:
			return false
		}
		filter = restOfFilter
		name = restOfName
	}
}

// isHidden reports whether a filter that starts with a wildcard misses the name [MQTT-4.7.2-1].
func isHidden(name string) bool { return strings.HasPrefix(name, "$") }

// Range returns the names from start up to end, among which are all that a filter matches.
func Range(filter string) (start, end string) {
	wildcard := strings.IndexAny(filter, "+#")
	switch {
	case wildcard < 0:
		return filter, filter + "\x00"
	case wildcard == 0:
		return "", "\xff"
	}

	parent := filter[:wildcard-1]
	return parent, parent + "0" // the character after the slash
}
