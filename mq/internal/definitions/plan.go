package definitions

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"nekoq/internal/rabbitpolicy"
	"nekoq/internal/share"
	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/declaration"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/access/rabbitmq"
	"nekoq/services/errs"
)

// Plan is a validated file, with stored names.
type Plan struct {
	Hosts    map[string]*api.SetVirtualHostRequest // all that the file uses
	Policies map[string]policySet                  // by virtual host
	Objects  []*api.Definition                     // exchanges and queues
	Bindings []*api.Definition
	Accounts rabbitmq.Definitions
	Warnings Warnings

	// LateQueueLimits holds the max-queues that are set after the file's queues, which exceed them.
	LateQueueLimits map[string]int64

	topo     *topology.Topology
	into     string                       // the virtual host that replaces the file's only one, or ""
	from     string                       // the first virtual host that an item of the file names
	declared map[objectID]*api.Definition // indexes Objects
}

// objectID identifies an exchange or a queue.
type objectID struct{ kind, name string }

type policySet map[topology.PolicyID]*amqptable.SetPolicy

// Plan validates the file against a topology. If into is not "", everything goes into that virtual host.
func (f *File) Plan(t *topology.Topology, into string) (*Plan, error) {
	if err := t.CheckVirtualHost(into); err != nil {
		return nil, err
	}

	p := &Plan{
		Hosts:    map[string]*api.SetVirtualHostRequest{},
		Policies: map[string]policySet{},
		Warnings: slices.Clone(f.warnings),
		topo:     t,
		into:     into,
		declared: map[objectID]*api.Definition{},

		LateQueueLimits: map[string]int64{},
	}

	if into == "" {
		p.Accounts = *f.Definitions
		if err := each("vhosts", f.VirtualHosts, p.addHost); err != nil {
			return nil, err
		}
	} else if f.hasHostsOrAccounts() {
		p.Warnings.Addf("an import into one virtual host leaves out the file's virtual hosts, users and permissions")
	}

	if err := p.addContents(f); err != nil {
		return nil, err
	}
	if err := p.checkRoom(); err != nil {
		return nil, err
	}
	return p, nil
}

func (f *File) hasHostsOrAccounts() bool {
	return len(f.VirtualHosts) > 0 || len(f.Users) > 0 || len(f.Permissions) > 0 || len(f.TopicPermissions) > 0
}

// addContents adds what lies inside the virtual hosts. The bindings come last, because they need both their ends.
func (p *Plan) addContents(f *File) error {
	// The error for a federation's upstream has the way out, and that for its policy does not.
	if err := each("parameters", f.Parameters, p.addParameter); err != nil {
		return err
	}
	addUserPolicy := func(item policy) error { return p.addPolicy(item, false /* operator */) }
	if err := each("policies", f.Policies, addUserPolicy); err != nil {
		return err
	}
	if err := each("exchanges", f.Exchanges, p.addExchange); err != nil {
		return err
	}
	if err := each("queues", f.Queues, p.addQueue); err != nil {
		return err
	}
	return each("bindings", f.Bindings, p.addBinding)
}

func (n named) label() string       { return n.Name }
func (h virtualHost) label() string { return h.Name }
func (b binding) label() string     { return b.Source + " → " + b.Destination }

// each returns the first error of add, with the place of its item.
func each[T interface{ label() string }](list string, items []T, add func(T) error) error {
	for i, item := range items {
		if err := add(item); err != nil {
			problem := err.Error()
			if e, ok := errors.AsType[*errs.Error](err); ok {
				problem = e.Message
			}
			return errs.New(errs.InvalidArgument, "%s[%d] (%.200q): %.1000s", list, i, item.label(), problem)
		}
	}
	return nil
}

// useHost returns the request that keeps a host as it is.
func (p *Plan) useHost(name string) *api.SetVirtualHostRequest {
	if p.Hosts[name] == nil {
		row, _ := p.topo.GetVirtualHost(name)
		p.Hosts[name] = &api.SetVirtualHostRequest{
			VirtualHost:     name,
			VirtualHostSpec: SpecOf(&row),
			IfRevision:      &row.Revision,
		}
		p.Policies[name] = policySet{}
	}
	return p.Hosts[name]
}

// addHost overrides a host's current fields with those that the file gives, in its metadata or beside them.
func (p *Plan) addHost(h virtualHost) error {
	set := p.useHost(h.Name)
	for _, m := range []metadata{h.Metadata, h.metadata} {
		set.Description = cmp.Or(m.Description, set.Description)
		if len(m.Tags) > 0 {
			set.Tags = m.Tags
		}
		if m.DefaultQueueType != "undefined" {
			set.DefaultQueueType = cmp.Or(m.DefaultQueueType, set.DefaultQueueType)
		}
	}

	if err := p.addLimits(h.Name, h.Limits); err != nil {
		return err
	}
	return set.Check()
}

// hostOf returns the virtual host for an item's field vhost.
func (p *Plan) hostOf(field string) (string, error) {
	host := cmp.Or(p.into, field)
	p.from = cmp.Or(p.from, field)
	namesSecondHost := field != "" && field != p.from

	switch {
	case host == "":
		return "", errors.New("vhost is missing; import the export of one virtual host with --vhost, or at /api/definitions/VHOST")
	case p.into != "" && namesSecondHost:
		return "", fmt.Errorf("the virtual hosts %q and %q would merge; import the file without naming one", p.from, field)
	case p.Hosts[host] == nil && p.topo.CheckVirtualHost(host) != nil:
		return "", fmt.Errorf("vhost %q not found; add it to vhosts", host)
	}

	p.useHost(host)
	return host, nil
}

var errTwice = errors.New("the file has another one of this name with a different definition; remove one")

func (p *Plan) addPolicy(item policy, operator bool) error {
	host, err := p.hostOf(item.VHost)
	if err != nil {
		return err
	}
	if item.Pattern == nil {
		return errors.New("pattern is missing; use .* for all names")
	}

	set, err := declaration.ParsePolicy(&api.SetPolicyRequest{
		PolicyID: api.PolicyID{VirtualHost: host, Name: item.Name, Operator: operator},
		PolicySpec: api.PolicySpec{
			Pattern:    *item.Pattern,
			ApplyTo:    item.ApplyTo,
			Priority:   item.Priority,
			Definition: json.RawMessage(item.Definition),
		},
	})
	if err != nil {
		return err
	}

	if earlier := p.Policies[host][set.PolicyID]; earlier != nil && earlier.Spec != set.Spec {
		return errTwice
	}
	p.Policies[host][set.PolicyID] = set
	return nil
}

func (p *Plan) addParameter(item parameter) error {
	switch item.Component {
	case operatorPolicy:
		var value policyValue
		if err := json.Unmarshal(item.Value, &value); err != nil {
			return errors.New("value: " + describeMismatch(err))
		}
		return p.addPolicy(policy{item.named, value}, true /* operator */)
	case limitsComponent:
		return p.addLimitsParameter(item)
	case "federation-upstream", "federation-upstream-set":
		return fmt.Errorf("the component %q is not supported; remove it from the file. NekoQ has no federation. %s", item.Component, shovelAdvice)
	case "shovel":
		return fmt.Errorf("the component %q is not supported; remove it from the file. %s", item.Component, shovelAdvice)
	}
	return fmt.Errorf("the component %q is not supported; remove it from the file", item.Component)
}

const shovelAdvice = "A pipeline can replace a shovel between two queues of this cluster: " +
	"save {name: shovel, source: {queue: amq.vhost/HOST/FROM}, sink: {queue: amq.vhost/HOST/TO}} as shovel.yaml, " +
	"and run nekoq pipeline apply -f shovel.yaml. In the virtual host / leave out amq.vhost/HOST/. " +
	"To read from an exchange, bind a queue to it. To publish to one, write topic in place of queue. " +
	"A cluster needs a runtime (nekoq connect) with the role system:runtime and, for each HOST, the rule allow read,write vhost/HOST/*. " +
	"To exchange messages with a RabbitMQ broker, run a shovel on that broker"

func (p *Plan) addExchange(e exchange) error {
	if e.Name == topology.DefaultExchange && e.Type == "direct" {
		return nil
	}
	return p.addObject(e.queue, &api.Definition{Kind: api.ExchangeDefinition, Type: e.Type, Internal: e.Internal})
}

func (p *Plan) addQueue(q queue) error {
	if q.Type != "" && q.Type != "classic" {
		q.Arguments = withQueueType(q.Arguments, q.Type)
	}
	return p.addObject(q, &api.Definition{Kind: api.QueueDefinition})
}

// withQueueType adds x-queue-type to a queue's arguments, unless they name a type.
func withQueueType(arguments object, queueType string) object {
	fields := map[string]json.RawMessage{}
	if arguments != nil {
		if err := json.Unmarshal(arguments, &fields); err != nil {
			return arguments // addObject reports it
		}
	}
	if given := fields["x-queue-type"]; given != nil {
		var name string
		if json.Unmarshal(given, &name) != nil || !rabbitpolicy.IsUndefinedType(name) {
			return arguments
		}
	}

	// Strings and parsed JSON always encode.
	fields["x-queue-type"], _ = json.Marshal(queueType)
	extended, _ := json.Marshal(fields)
	return extended
}

// addObject completes d with the fields that exchanges and queues share, and adds it. A file may repeat an object.
func (p *Plan) addObject(item queue, d *api.Definition) error {
	host, err := p.hostOf(item.VHost)
	if err != nil {
		return err
	}
	if p.skips(d.Kind, item.Name) {
		return nil
	}
	if isReserved(item.Name) { // a built-in exchange, which comes with its host
		return nil
	}

	d.Name = vhost.Join(host, item.Name)
	d.Durable = item.Durable == nil || *item.Durable
	d.AutoDelete = item.AutoDelete
	d.Arguments = json.RawMessage(item.Arguments)

	key := objectID{d.Kind, d.Name}
	if earlier := p.declared[key]; earlier == nil {
		p.declared[key] = d
		p.Objects = append(p.Objects, d)
	} else if !reflect.DeepEqual(earlier, d) {
		return errTwice
	}

	_, err = declaration.ParseDefinition(p.topo, d)
	return err
}

func isReserved(name string) bool { return strings.HasPrefix(name, topology.BuiltinPrefix) }

// builtinType returns the type of a built-in exchange.
func builtinType(name string) (topology.ExchangeType, bool) {
	suffix, reserved := strings.CutPrefix(name, topology.BuiltinPrefix)
	kind, known := topology.ParseExchangeType(strings.Replace(suffix, "match", "headers", 1))
	return kind, reserved && known
}

// skips reports a server-named queue, or an exchange of RabbitMQ's own, which an export can contain.
// It adds a warning for each.
func (p *Plan) skips(kind, name string) bool {
	if !isReserved(name) {
		return false
	}
	if _, builtin := builtinType(name); builtin && kind == api.ExchangeDefinition {
		return false
	}

	p.Warnings.Addf("skipped the %s %.255q and its bindings: the prefix amq. is reserved", kind, name)
	return true
}

func (p *Plan) addBinding(b binding) error {
	host, err := p.hostOf(b.VHost)
	if err != nil {
		return err
	}
	if b.DestinationType != api.QueueDefinition && b.DestinationType != api.ExchangeDefinition {
		return errs.Invalid("destination_type", b.DestinationType, "queue or exchange")
	}

	isImplicit := b.Source == topology.DefaultExchange && b.RoutingKey == b.Destination
	if isImplicit || p.skips(api.ExchangeDefinition, b.Source) || p.skips(b.DestinationType, b.Destination) {
		return nil
	}

	d := &api.Definition{
		Kind:        api.BindingDefinition,
		Name:        vhost.Join(host, b.Source),
		Destination: vhost.Join(host, b.Destination),
		ToExchange:  b.DestinationType == api.ExchangeDefinition,
		Key:         b.RoutingKey,
		Arguments:   json.RawMessage(b.Arguments),
	}
	if err := p.checkBinding(d, b.DestinationType); err != nil {
		return err
	}
	p.Bindings = append(p.Bindings, d)
	return nil
}

// checkBinding checks that both ends exist after the import, and that the arguments suit the type of the source.
func (p *Plan) checkBinding(d *api.Definition, destinationKind string) error {
	command, err := declaration.ParseDefinition(p.topo, d)
	if err != nil {
		return err
	}

	sourceType, err := p.find(api.ExchangeDefinition, d.Name)
	if err != nil {
		return err
	}
	if _, err := p.find(destinationKind, d.Destination); err != nil {
		return err
	}

	change := command.Payload.(*amqptable.ChangeBinding)
	match := topology.AMQPBinding{Type: sourceType, Arguments: change.Arguments}
	return match.CheckMatch()
}

// find checks that an object exists after the import, and returns the type of an exchange.
func (p *Plan) find(kind, name string) (topology.ExchangeType, error) {
	if topic, exists := p.topo.GetTopic(name); exists && kind == api.ExchangeDefinition {
		return topic.AsExchange().Type, nil
	}
	if d := p.declared[objectID{kind, name}]; d != nil {
		t, _ := topology.ParseExchangeType(d.Type)
		return t, nil
	}
	if t, builtin := builtinType(vhost.Local(name)); builtin {
		return t, nil
	}
	if _, exists := p.topo.GetQueue(name); exists && kind == api.QueueDefinition {
		return 0, nil
	}
	return 0, fmt.Errorf("no %s; add it to the file", topology.Describe(kind, name))
}

// NewHosts returns the virtual hosts that the import creates.
func (p *Plan) NewHosts() (names []string) {
	for name := range p.Hosts {
		if p.topo.CheckVirtualHost(name) != nil {
			names = append(names, name)
		}
	}
	return names
}

// checkRoom rejects a file that would exceed a quota, so that its import does not stop halfway.
func (p *Plan) checkRoom() error {
	if err := checkFits("virtual hosts", len(p.NewHosts()), p.topo.FreeVirtualHosts()); err != nil {
		return err
	}
	if err := p.checkQueueCounts(); err != nil {
		return err
	}
	if err := p.checkPolicyCounts(); err != nil {
		return err
	}
	return p.checkPatternCosts()
}

func checkFits(what string, added, free int) error {
	if added > free {
		return errs.New(errs.QuotaExceeded, "the file adds %d %s, and only %d more fit; delete unused ones", added, what, free)
	}
	return nil
}

// checkQueueCounts checks the new queues of each virtual host against its limit after the import, and against its
// share of the cluster's.
func (p *Plan) checkQueueCounts() error {
	added := map[string]int64{}
	var total int64
	for _, d := range p.Objects {
		if _, exists := p.topo.GetQueue(d.Name); !exists && d.Kind == api.QueueDefinition {
			added[vhost.Of(d.Name)]++
			total++
		}
	}

	usage := p.topo.QueueUsage()
	for _, host := range slices.Sorted(maps.Keys(added)) {
		row, _ := p.topo.GetVirtualHost(host)
		count := p.topo.CountQueues(host)
		p.postponeQueueLimit(host, count+added[host])

		limits := row.Limits.With(topology.HostLimits{MaxQueues: p.useHost(host).MaxQueues})
		if err := limits.CheckQueues(host, count, added[host]); err != nil {
			return err
		}

		// The host's last queue may be the last one of the file.
		if !share.Allows(topology.MaxQueues, usage.Used+total-1, count+added[host]-1, 1) {
			return errs.New(errs.QuotaExceeded, "the file adds %d queues, and only %d more fit: %s; delete unused ones", total, p.topo.FreeQueues(), usage)
		}
	}
	return nil
}

func (p *Plan) countNewPolicies(host string) (n int) {
	for id := range p.Policies[host] {
		if _, exists := p.topo.GetPolicy(id); !exists {
			n++
		}
	}
	return n
}

// checkPolicyCounts checks the quota of the cluster, and then that of each virtual host.
func (p *Plan) checkPolicyCounts() error {
	total := 0
	for host := range p.Policies {
		total += p.countNewPolicies(host)
	}
	if err := checkFits("policies", total, amqptable.MaxPolicies-p.topo.CountPolicies()); err != nil {
		return err
	}

	for host := range p.Policies {
		existing := slices.Collect(p.topo.PoliciesIn(host))
		free := amqptable.MaxPoliciesInHost - len(existing)
		if err := checkFits("policies to virtual host "+host, p.countNewPolicies(host), free); err != nil {
			return err
		}
	}
	return nil
}

func (p *Plan) checkPatternCosts() error {
	for host, set := range p.Policies {
		cost := 0
		for _, policy := range set {
			cost += policy.AddedCost(p.topo)
		}
		if err := amqptable.CheckPatternCost(p.topo, host, cost); err != nil {
			return err
		}
	}
	return nil
}
