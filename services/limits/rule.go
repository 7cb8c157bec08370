package limits

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"nekoq/internal/ipnet"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

// Config is the section [limits].
type Config struct {
	Rules []string `koanf:"rules" live:"true" doc:"Rate limits per caller, such as \"500/s burst 1000 for alice,ci via http\", \"50/s from 10.2.0.0/16\" or \"2000/s\". The first matching rule applies. Each user has one allowance across all listeners; unauthenticated clients have one per address. any/s means no limit, and 0/s rejects every request."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config { return Config{Rules: []string{}} }

// Validate returns an error for each invalid setting, with a field path relative to the section.
func (c Config) Validate() []error {
	var bad errs.Limits
	for _, text := range c.Rules {
		_, expected := parseRule(text)
		bad.Want(expected == "", "rules", text, expected)
	}
	return bad
}

// maxRate is the highest rate, in requests per second, that a rule may set.
const maxRate = 10_000_000

// rule is a parsed entry of limits.rules.
type rule struct {
	rate, burst int64 // rate is -1 for unlimited, and 0 rejects all requests
	names       []string
	from        []netip.Prefix
	listeners   []string
}

// parseRule parses RATE/s [burst N] [for NAMES] [from NETWORKS] [via LISTENERS]. expected describes the
// valid input on failure, and is "" on success.
func parseRule(text string) (r rule, expected string) {
	words := strings.Fields(text)
	if len(words) == 0 {
		return r, "a rate such as 100/s"
	}

	number, perSecond := strings.CutSuffix(words[0], "/s")
	rate, err := strconv.ParseInt(number, 10, 64)
	switch {
	case perSecond && number == "any":
		rate = -1
	case !perSecond || err != nil || rate < 0 || rate > maxRate:
		return r, "a leading rate such as 100/s, from 0 to " + strconv.Itoa(maxRate) + ", or any/s"
	}
	r.rate, r.burst = rate, max(rate, 1)

	for rest := words[1:]; len(rest) > 0; rest = rest[2:] {
		if len(rest) < 2 {
			return r, "a value after " + rest[0]
		}
		list := strings.Split(rest[1], ",")
		switch rest[0] {
		case "burst":
			if r.burst, err = strconv.ParseInt(rest[1], 10, 64); err != nil || r.burst < 1 || r.burst > maxRate {
				return r, "a burst of 1 to " + strconv.Itoa(maxRate)
			}
		case "for":
			r.names = append(r.names, list...)
		case "from":
			for _, network := range list {
				prefix, err := ParseNetwork(network)
				if err != nil {
					return r, "networks such as 10.0.0.0/8, or addresses, after the word from"
				}
				r.from = append(r.from, prefix)
			}
		case "via":
			for _, listener := range list {
				if !slices.Contains(listeners, listener) {
					return r, "one or more of the listeners " + strings.Join(listeners, ", ") + " after the word via"
				}
			}
			r.listeners = append(r.listeners, list...)
		default:
			return r, "burst, for, from or via, but found " + rest[0]
		}
	}
	return r, ""
}

// listeners names the listeners that enforce rate limits.
var listeners = []string{"http", "native", "etcd", "consul", "grpc", "amqp", "mqtt"}

// ParseNetwork parses a network, such as 10.2.0.0/16, or a single address.
func ParseNetwork(text string) (netip.Prefix, error) { return ipnet.Parse(text) }

// matches reports whether the rule applies to a caller. A wildcard name does not match unauthenticated clients.
func (r *rule) matches(name string, from netip.Addr, listener string) bool {
	matchesName := func(pattern string) bool {
		prefix, wildcard := strings.CutSuffix(pattern, "*")
		return pattern == name || (wildcard && name != auth.Anonymous && strings.HasPrefix(name, prefix))
	}
	return (len(r.names) == 0 || slices.ContainsFunc(r.names, matchesName)) &&
		(len(r.listeners) == 0 || slices.Contains(r.listeners, listener)) &&
		(len(r.from) == 0 || slices.ContainsFunc(r.from, func(p netip.Prefix) bool { return p.Contains(from) }))
}
