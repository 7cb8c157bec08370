package config

import (
	"strings"

	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/errs"
)

// ruleFlags are the flags that match clients, for a canary release or a scope.
type ruleFlags struct {
	flags     *pflag.FlagSet
	addresses []string
	labels    []string
	percent   float64
}

func addRuleFlags(f *pflag.FlagSet) *ruleFlags {
	r := &ruleFlags{flags: f}
	f.StringSliceVar(&r.addresses, "address", nil, "match clients by address or range, such as 10.0.0.0/8")
	syntax.Alias(f, "address", "ip")
	f.StringSliceVar(&r.labels, "label", nil, "match clients by label, as NAME=VALUE; several values for one NAME match any of them")
	f.Float64Var(&r.percent, "percent", 0, "match this percentage of clients, 0.01 to 100")
	return r
}

func (r *ruleFlags) anyGiven() bool { return syntax.AnyChanged(r.flags, "address", "label", "percent") }

func (r *ruleFlags) allGiven() bool {
	return r.flags.Changed("address") && r.flags.Changed("label") && r.flags.Changed("percent")
}

// over returns the rule of the flags, with the stored conditions whose flags were not given.
func (r *ruleFlags) over(stored client.ConfRule) (client.ConfRule, error) {
	rule := client.ConfRule{IPs: r.addresses, Labels: map[string][]string{}, Percent: r.percent}
	for _, label := range r.labels {
		name, value, ok := strings.Cut(label, "=")
		if !ok {
			return rule, errs.Invalid("--label", label, "NAME=VALUE")
		}
		rule.Labels[name] = append(rule.Labels[name], value)
	}

	syntax.Keep(r.flags, "address", &rule.IPs, stored.IPs)
	syntax.Keep(r.flags, "label", &rule.Labels, stored.Labels)
	syntax.Keep(r.flags, "percent", &rule.Percent, stored.Percent)
	return rule, rule.Check("rule")
}
