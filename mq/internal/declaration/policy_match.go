package declaration

import (
	"slices"
	"time"

	"nekoq/internal/rabbitpolicy"
	"nekoq/internal/vhost"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/record"
)

const (
	rabbitVersion     = 4                // the release of RabbitMQ whose rules apply
	maxMatchTime      = 10 * time.Second // for one name and all patterns
	maxPolicyAttempts = 50               // of a command, while the policies keep changing
)

// WithPolicy calls attachPolicy and then submit, and repeats both if the policies have changed in between.
func WithPolicy(current func() *topology.Topology, payload record.Fields, submit func() error) error {
	for attempt := 1; ; attempt++ {
		if err := attachPolicy(current(), payload); err != nil {
			return err
		}
		if err := submit(); attempt == maxPolicyAttempts || !amqptable.IsPolicyOutdated(err) {
			return err
		}
	}
}

// attachPolicy adds the matching policies to the declaration of a queue or exchange. It ignores other payloads.
func attachPolicy(t *topology.Topology, payload record.Fields) (err error) {
	switch d := payload.(type) {
	case *amqptable.DeclareQueue:
		d.PolicyRevision = t.PolicyScan(vhost.Of(d.Name)).Revision
		if d.PolicyRevision != 0 && d.Definition != nil {
			queue := topology.Queue{QueueSpec: topology.QueueSpec{MaxDeliveries: d.MaxDeliveries}, AMQP: d.Definition}
			d.Config, err = Configure(t, d.Name, &queue, nil)
		}
	case *amqptable.DeclareExchange:
		d.PolicyRevision = t.PolicyScan(vhost.Of(d.Name)).Revision
		d.Policy, err = MatchExchange(t, d.Name)
	}
	return err
}

// MatchExchange returns the policy for an exchange.
func MatchExchange(t *topology.Topology, name string) (topology.ExchangePolicy, error) {
	user, _, err := matchPolicies(t, name, "")
	policy := topology.ExchangePolicy{Name: user.name}
	if alternate, _ := user.definition[rabbitpolicy.AlternateKey].(string); alternate != topology.DefaultExchange {
		policy.Alternate = vhost.Sibling(name, alternate)
	}
	return policy, err
}

// Configure computes an AMQP queue's definition from its arguments, the given settings and the policies in t.
func Configure(t *topology.Topology, name string, old *topology.Queue, settings content.Table) (config amqptable.QueueConfig, err error) {
	own := knownArguments(settings, old.AMQP.Arguments)
	queueType, _ := argumentOrDefault(own, "x-queue-type").AsString()
	user, operator, err := matchPolicies(t, name, queueType)
	if err != nil {
		return config, err
	}

	if user.name != "" || operator.name != "" {
		merged := rabbitpolicy.Merge(user.definition, operator.definition)
		config.Applied = topology.AppliedPolicies{Name: user.name, Operator: operator.name, Definition: valueOfJSON(merged).Text()}
		overrides := rabbitpolicy.Overrides(objectOf(content.Nested(own).Text()), user.definition, operator.definition, queueType)
		config.Policy, _ = valueOfJSON(overrides).AsTable()
	} else if old.Applied == (topology.AppliedPolicies{}) { // the values of a migration stay
		config.Policy = old.Policy
		for argument := range settings.All() {
			config.Policy = config.Policy.Without(string(argument))
		}
	}

	effective := Queue{Name: name, Durable: true, Arguments: knownArguments(config.Policy, own)}
	parsed, err := effective.Parse(topology.Client{})
	if err != nil {
		return config, err
	}
	q := parsed.Definition
	q.Durable = old.AMQP.Durable
	q.AutoDelete = old.AMQP.AutoDelete
	q.Owner = old.AMQP.Owner
	q.MaxPriority = old.AMQP.MaxPriority
	q.Arguments = old.AMQP.Arguments
	q.Settings = settings
	config.Definition = *q
	config.MaxDeliveries = parsed.MaxDeliveries

	// An update of max_deliveries stays until the delivery limit changes.
	limit := func(args content.Table) string { return formatArgument(argumentOrDefault(args, "x-delivery-limit")) }
	if limit(effective.Arguments) == limit(old.EffectiveArguments()) {
		config.MaxDeliveries = old.MaxDeliveries
	}
	return config, nil
}

// knownArguments returns the first value of each of queueArguments. Unlike the tables together, that is always
// within maxQueueArguments.
func knownArguments(tables ...content.Table) (known content.Table) {
	all := slices.Concat(tables...)
	for _, argument := range queueArguments {
		if value, ok := all.Get(argument.name); ok {
			known = known.Append(argument.name, value)
		}
	}
	return known
}

// match is a policy that applies to an object, or zero.
type match struct {
	name       string
	priority   int64
	definition map[string]any
}

// matchPolicies returns the policies for a queue, or for an exchange if queueType is empty.
func matchPolicies(t *topology.Topology, name, queueType string) (user, operator match, _ error) {
	start := time.Now()
	local := vhost.Local(name)
	for p := range t.PoliciesIn(vhost.Of(name)) {
		best := &user
		if p.Operator {
			best = &operator
		}
		if best.name != "" && p.Priority <= best.priority {
			continue
		}

		matches, err := rabbitpolicy.Match(p.Pattern, local)
		if err != nil || time.Since(start) > maxMatchTime {
			return user, operator, errs.New(errs.FailedPrecond, "the pattern of %s %q timed out on the name %q; simplify it", p.Noun(), p.Name, local)
		}
		if !matches {
			continue
		}
		if definition := objectOf(p.Definition); rabbitpolicy.Covers(p.ApplyTo, definition, queueType, rabbitVersion) {
			*best = match{p.Name, p.Priority, definition}
		}
	}
	return user, operator, nil
}
