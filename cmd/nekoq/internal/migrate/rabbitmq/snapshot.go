package rabbitmq

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/cmd/nekoq/internal/migrate/accounts"
	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/services/errs"
)

// The types of queues that move.
const (
	classic = "classic"
	quorum  = "quorum"
)

// builtinExchanges has the types of the exchanges that both brokers create. The export omits them.
var builtinExchanges = map[string]string{
	"amq.direct": "direct", "amq.fanout": "fanout", "amq.topic": "topic", "amq.headers": "headers", "amq.match": "headers",
}

// export is the response of /api/definitions.
type export struct {
	Version    string `json:"rabbit_version"`
	VHosts     []virtualHost
	Queues     []resource
	Exchanges  []resource
	Bindings   []binding
	Policies   []policy
	Parameters []parameter
}

type parameter struct {
	VHost, Component, Name string
	Value                  json.RawMessage // that of a shovel has passwords
}

// resource is an exchange or a queue.
type resource struct {
	VHost, Name, Type string
	Durable, Internal bool
	AutoDelete        bool `json:"auto_delete"`
	Arguments         arguments
}

type binding struct {
	VHost, Source, Destination string
	DestinationType            string `json:"destination_type"`
	Key                        string `json:"routing_key"`
	Arguments                  arguments
}

type queue struct {
	resource
	Exclusive      bool
	State          string
	Messages       int // also dead letters that no queue has taken
	Ready          int `json:"messages_ready"`
	Unacknowledged int `json:"messages_unacknowledged"`

	stored    string    // its name in NekoQ
	moved     int       // messages since it was read
	overrides arguments // from its policies
}

// arguments is a field table as the management API shows it. Numbers are of the type json.Number.
type arguments map[string]any

func (a arguments) encode() json.RawMessage {
	if len(a) == 0 {
		return nil
	}
	text, _ := json.Marshal(a) // it came from JSON
	return text
}

// effective returns the value that an argument has under the queue's policies, or nil.
func (q *queue) effective(name string) any {
	if value, ok := q.overrides[name]; ok {
		return value
	}
	return q.Arguments[name]
}

func (q *queue) definition() api.Definition {
	return api.Definition{
		Kind: api.QueueDefinition, Name: q.stored, Durable: q.Durable, AutoDelete: q.AutoDelete, Arguments: q.typedArguments().encode(), Policy: q.overrides.encode(),
	}
}

// typedArguments names the type of a quorum queue that has it only from a default, which NekoQ may not share.
func (q *queue) typedArguments() arguments {
	if q.Type != quorum {
		return q.Arguments
	}

	typed := arguments{}
	maps.Copy(typed, q.Arguments)
	typed["x-queue-type"] = quorum
	return typed
}

// snapshot is what can move of the broker.
type snapshot struct {
	scope
	hosts       map[string]api.VirtualHostSpec // by NekoQ's name
	policies    map[string][]api.Policy        // likewise
	limits      map[string]limits              // likewise
	definitions []api.Definition               // bindings come last
	queues      []*queue
	routes      *routes
	accounts    accounts.RabbitMQ
}

// read returns the broker as it would be without a freeze, and reports what is changed or left.
func (s *source) read(ctx context.Context, run *migrate.Run) (*snapshot, error) {
	var all export
	snap := &snapshot{scope: s.scope, hosts: map[string]api.VirtualHostSpec{}, policies: map[string][]api.Policy{}, limits: map[string]limits{}}
	snap.accounts.Hosts = map[string]string{}
	if err := s.get(ctx, "/definitions", &all, &snap.accounts); err != nil {
		return nil, err
	}
	s.undoFreeze(run, &snap.accounts)
	if isFrozen(run) { // a lockout sets one, and the others were copied before
		all.Parameters = slices.DeleteFunc(all.Parameters, func(p parameter) bool { return p.Component == hostLimits })
	}
	s.reportSurroundings(run.Report, &all)
	if run.Mode != migrate.Follow { // before the queues, which a delayed message enters next
		if err := s.reportDelayed(ctx, run.Report, all.Exchanges); err != nil {
			return nil, err
		}
	}

	queues, err := s.listQueues(ctx, all.Queues)
	if err != nil {
		return nil, err
	}

	snap.routes = newRoutes(queues)

	var hosts []string
	for _, host := range all.VHosts {
		hosts = append(hosts, host.Name)
		if !s.includes(host.Name) {
			continue
		}
		if err := snap.addHost(run.Report, &all, &host, queues); err != nil {
			return nil, err
		}
	}
	if s.earlierUsers == nil {
		if s.earlierUsers, err = snap.accounts.EarlierUsers(ctx, run, hosts); err != nil {
			return nil, err
		}
	}
	snap.accounts.Earlier = s.earlierUsers
	if predatesHosts(run) {
		snap.policies = nil
		run.Report.Change("policy", "", "an earlier release began this migration, so only the values of policies move, with each queue and exchange")
	}
	for _, b := range all.Bindings {
		if s.includes(b.VHost) {
			snap.addBinding(run.Report, b)
		}
	}
	if !isFrozen(run) {
		if err := s.addExclusiveRoutes(ctx, snap, queues); err != nil {
			return nil, err
		}
		if _, err := s.reportTemporary(ctx, run, queues); err != nil {
			return nil, err
		}
	}
	return snap, s.mover.recount(ctx, snap.queues, isFrozen(run))
}

// addExclusiveRoutes adds the bindings of exclusive queues, which the export omits, if dead letters may take them.
func (s *source) addExclusiveRoutes(ctx context.Context, snap *snapshot, queues []*queue) error {
	hasExclusive := slices.ContainsFunc(queues, func(q *queue) bool { return q.Exclusive })
	hasDeadLetters := slices.ContainsFunc(queues, func(q *queue) bool { return q.effective("x-dead-letter-exchange") != nil })
	if !hasExclusive || !hasDeadLetters {
		return nil
	}

	path := "/bindings"
	if s.virtualHost != "" {
		path += pathOf(s.virtualHost)
	}
	var bindings []binding
	if err := s.get(ctx, path, &bindings); err != nil {
		return err
	}

	for _, b := range bindings {
		d := snap.definitionOf(b)
		if q := snap.routes.queues[d.Destination]; q != nil && q.Exclusive {
			snap.routes.addBinding(d)
		}
	}
	return nil
}

// listQueues returns the queues with their counts. The list omits one that does not respond, which must not pass
// for deleted.
func (s *source) listQueues(ctx context.Context, exported []resource) ([]*queue, error) {
	// With these parameters the broker asks the queues, instead of its statistics, which lag by seconds.
	var queues []*queue
	if err := s.get(ctx, s.queuesPath()+"?disable_stats=true&enable_queue_totals=true", &queues); err != nil {
		return nil, err
	}
	if slices.Contains(queues, nil) {
		return nil, errs.New(errs.FailedPrecond, "%s is not the management API of RabbitMQ: its list of queues contains null", s.management)
	}

	listed := map[string]bool{}
	for _, q := range queues {
		q.stored = s.stored(q.VHost, q.Name)
		listed[q.stored] = true
	}
	for _, q := range exported {
		if !s.includes(q.VHost) || listed[s.stored(q.VHost, q.Name)] {
			continue
		}
		err := s.get(ctx, pathOf("queues", q.VHost, q.Name)+"?disable_stats=true")
		if err == nil {
			return nil, errs.New(errs.Unavailable, "RabbitMQ's queue %q does not respond; start its nodes, or delete it", q.Name)
		}
		if !errs.Has(err, errs.NotFound) {
			return nil, err
		}
	}
	return queues, nil
}

// uses is false for an empty /, which every broker has.
func (e *export) uses(host string) bool {
	isIn := func(r resource) bool { return r.VHost == host }
	return host != vhost.Default || slices.ContainsFunc(e.Queues, isIn) || slices.ContainsFunc(e.Exchanges, isIn) ||
		slices.ContainsFunc(e.Policies, func(p policy) bool { return p.VHost == host })
}

func (e *export) majorVersion() int {
	text, _, _ := strings.Cut(e.Version, ".")
	major, _ := strconv.Atoi(text)
	return major
}

// add reports whether a definition can be sent to NekoQ.
func (s *snapshot) add(report *migrate.Report, d api.Definition) bool {
	const binary = "Not UTF-8, base64 is: " // how the management API shows such a string

	switch size := max(len(d.Arguments), len(d.Policy)); {
	case size > api.MaxDefinitionArguments:
		report.Leave(d.Kind, nameOf(d), "its arguments have %d bytes, over the limit of %d", size, api.MaxDefinitionArguments)
	case strings.Contains(d.Name+d.Destination+d.Key+string(d.Arguments), binary):
		report.Leave(d.Kind, nameOf(d), "its name, key or arguments are not UTF-8")
	case max(len(vhost.Local(d.Name)), len(vhost.Local(d.Destination)), len(d.Key)) > api.MaxResourceName:
		report.Leave(d.Kind, nameOf(d), "its name or key is longer than %d bytes", api.MaxResourceName)
	default:
		s.definitions = append(s.definitions, d)
		return true
	}
	return false
}

func (s *snapshot) addHost(report *migrate.Report, all *export, host *virtualHost, queues []*queue) error {
	target := s.target(host.Name)
	s.accounts.Hosts[host.Name] = target
	if s.virtualHost == "" && !all.uses(host.Name) && !slices.ContainsFunc(queues, func(q *queue) bool { return q.VHost == host.Name }) {
		return nil
	}
	s.hosts[target] = host.spec()
	s.limits[target] = all.limitsOf(report, host.Name, countIn(host.Name, queues))

	policies := newPolicies(report, all, host.Name)
	s.policies[target] = policies.translate(target)
	s.addExchanges(report, host.Name, all.Exchanges, policies)
	for _, q := range queues {
		if q.VHost != host.Name {
			continue
		}
		if err := s.addQueue(report, q, policies); err != nil {
			return err
		}
	}
	return api.CheckVirtualHostName(target)
}

func (s *snapshot) addExchanges(report *migrate.Report, host string, exchanges []resource, policies *policies) {
	exchanges = slices.DeleteFunc(slices.Clone(exchanges), func(e resource) bool { return e.VHost != host || strings.HasPrefix(e.Name, "amq.") })
	for _, name := range slices.Sorted(maps.Keys(builtinExchanges)) {
		exchanges = append(exchanges, resource{Name: name, Type: builtinExchanges[name], Durable: true})
	}

	for _, e := range exchanges {
		overrides := policies.ofExchange(&e)
		s.routes.addExchange(s.stored(host, e.Name), &e, overrides)
		s.add(report, api.Definition{
			Kind: api.ExchangeDefinition, Name: s.stored(host, e.Name), Type: e.Type, Durable: e.Durable, AutoDelete: e.AutoDelete, Internal: e.Internal,
			Arguments: e.Arguments.encode(), Policy: overrides.encode(),
		})
	}
}

func (s *snapshot) addQueue(report *migrate.Report, q *queue, policies *policies) error {
	switch {
	case q.Exclusive:
		report.Leave("queue", q.stored, "an exclusive queue ends with its connection, and loses what enters it while the cut-over closes that")
	case q.Type != classic && q.Type != quorum:
		report.Leave("queue", q.stored, "NekoQ has no queues of the type %q", q.Type)
	case slices.Contains([]string{"down", "crashed", "stopped", "minority"}, q.State):
		return errs.New(errs.Unavailable, "RabbitMQ's queue %q cannot be read, since its state is %q; start its nodes, or delete it", q.Name, q.State)
	default:
		q.overrides = policies.ofQueue(q)
		if s.add(report, q.definition()) {
			s.queues = append(s.queues, q)
			reportQueue(report, q, policies.majorVersion)
		}
	}
	return nil
}

// definitionOf returns a binding without its arguments.
func (s *snapshot) definitionOf(b binding) api.Definition {
	return api.Definition{
		Kind: api.BindingDefinition, Name: s.stored(b.VHost, b.Source), Destination: s.stored(b.VHost, b.Destination),
		ToExchange: b.DestinationType == "exchange", Key: b.Key,
	}
}

func (s *snapshot) addBinding(report *migrate.Report, b binding) {
	d := s.definitionOf(b)
	s.routes.addBinding(d)
	for name, value := range b.Arguments {
		switch value.(type) {
		case []any, map[string]any:
			report.Change(d.Kind, nameOf(d), "the export lacks the types within the argument %q, so it may not match until a client binds again", name)
		case string:
			if value == "undefined" {
				b.Arguments[name] = nil
				report.Change(d.Kind, nameOf(d), `the argument %q matches any value, since the export shows both void and that text as "undefined"`, name)
			}
		}
	}

	d.Arguments = b.Arguments.encode()
	s.add(report, d)
}
