package rabbitmq

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/rabbitpolicy"
)

const operatorPolicy = "operator_policy" // a component of the export's parameters

// defaultDeliveryLimit applies to the quorum queues of RabbitMQ 4.
const defaultDeliveryLimit json.Number = "20"

type policy struct {
	VHost, Name, Pattern string
	ApplyTo              string `json:"apply-to"`
	Priority             float64
	Definition           arguments

	pattern rabbitpolicy.Pattern // nil if it cannot be evaluated
}

// policies computes what RabbitMQ applies to a queue or exchange. The management API shows that only once it
// has statistics of the queue.
type policies struct {
	user, operator []*policy // by falling priority
	majorVersion   int
	report         *migrate.Report
}

func newPolicies(report *migrate.Report, all *export, virtualHost string) *policies {
	ps := &policies{majorVersion: all.majorVersion(), report: report}
	for _, p := range all.Policies {
		if p.VHost == virtualHost {
			ps.add(&ps.user, &p)
		}
	}

	for _, parameter := range all.Parameters {
		if parameter.VHost != virtualHost || parameter.Component != operatorPolicy {
			continue
		}
		p, decoder := &policy{Name: parameter.Name}, json.NewDecoder(bytes.NewReader(parameter.Value))
		decoder.UseNumber()
		if err := decoder.Decode(p); err != nil {
			report.Leave("policy", p.Name, "it cannot be read: %v", err)
			continue
		}
		ps.add(&ps.operator, p)
	}
	return ps
}

func (ps *policies) add(list *[]*policy, p *policy) {
	var err error
	if p.pattern, err = rabbitpolicy.Compile(p.Pattern); err != nil {
		ps.report.Leave("policy", p.Name, "its pattern cannot be evaluated: %v", err)
		return
	}

	for _, key := range slices.Sorted(maps.Keys(p.Definition)) {
		if !rabbitpolicy.IsKnown(key) {
			ps.report.Leave("policy", p.Name, "NekoQ has no equivalent of its key %q", key)
		}
	}

	i, _ := slices.BinarySearchFunc(*list, p, func(a, b *policy) int {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(a.Name, b.Name))
	})
	*list = slices.Insert(*list, i, p)
}

// match returns the definition of the one policy that applies to a resource.
func (ps *policies) match(list []*policy, kind string, r *resource) arguments {
	var best *policy
	for _, p := range list {
		switch {
		case !ps.applies(p, kind, r):
		case best == nil:
			best = p
		case best.Priority == p.Priority:
			ps.report.Change(kind, r.Name, "it gets the policy %q, but RabbitMQ may use %q, which has the same priority", best.Name, p.Name)
		}
	}

	if best == nil {
		return nil
	}
	return best.Definition
}

func (ps *policies) applies(p *policy, kind string, r *resource) bool {
	queueType := ""
	if kind == "queue" {
		queueType = cmp.Or(r.Type, classic)
	}
	if p.pattern == nil || !rabbitpolicy.Covers(p.ApplyTo, p.Definition, queueType, ps.majorVersion) {
		return false
	}

	matches, err := p.pattern(r.Name)
	if err != nil {
		p.pattern = nil
		ps.report.Leave("policy", p.Name, "its pattern cannot be evaluated: %v", err)
	}
	return matches
}

// ofExchange returns the arguments that policies override.
func (ps *policies) ofExchange(e *resource) arguments {
	const key = "alternate-exchange"
	if value := ps.match(ps.user, "exchange", e)[key]; value != nil && e.Arguments[key] == nil {
		return arguments{key: value}
	}
	return nil
}

// ofQueue returns the arguments that policies and RabbitMQ's defaults override.
func (ps *policies) ofQueue(q *queue) arguments {
	user, operator := ps.match(ps.user, "queue", &q.resource), ps.match(ps.operator, "queue", &q.resource)
	overrides := rabbitpolicy.Overrides(q.Arguments, user, operator, q.Type)
	if q.Type != quorum {
		return overrides
	}

	if cmp.Or(overrides["x-overflow"], q.Arguments["x-overflow"]) == "reject-publish-dlx" { // quorum queues lack it
		overrides["x-overflow"] = "drop-head"
	}
	if overrides["x-delivery-limit"] == nil && q.Arguments["x-delivery-limit"] == nil && ps.majorVersion >= 4 {
		overrides["x-delivery-limit"] = defaultDeliveryLimit
	}
	return overrides
}
