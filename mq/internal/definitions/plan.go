package definitions

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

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

	topo       *topology.Topology
	into, from string                        // the target that replaces the file's only host, and that host
	declared   map[[2]string]*api.Definition // by kind and name
}

type policySet map[topology.PolicyID]*amqptable.SetPolicy

// Plan validates the file against a topology. If into is not "", everything goes into that virtual host.
func (f *File) Plan(t *topology.Topology, into string) (*Plan, error) {
	p := &Plan{
		Hosts: map[string]*api.SetVirtualHostRequest{}, Policies: map[string]policySet{}, Warnings: slices.Clone(f.warnings),
		topo: t, into: into, declared: map[[2]string]*api.Definition{},
	}
	var hosts []virtualHost
	if into == "" {
		hosts, p.Accounts = f.VirtualHosts, *f.Definitions
	} else if len(f.VirtualHosts)+len(f.Users)+len(f.Permissions)+len(f.TopicPermissions) > 0 {
		p.Warnings.Addf("an import into one virtual host leaves out the file's virtual hosts, users and permissions")
	}
	for i, u := range p.Accounts.Users {
		if u.PasswordHash == hiddenHash {
			p.Accounts.Users[i].PasswordHash = ""
		}
	}

	return p, cmp.Or(t.CheckVirtualHost(into),
		each("vhosts", hosts, p.addHost), each("policies", f.Policies, func(item policy) error { return p.addPolicy(item, false /* operator */) }),
		each("parameters", f.Parameters, p.addParameter), each("exchanges", f.Exchanges, p.addExchange), each("queues", f.Queues, p.addQueue),
		each("bindings", f.Bindings, p.addBinding), p.checkRoom())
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
		p.Hosts[name] = &api.SetVirtualHostRequest{VirtualHost: name, VirtualHostSpec: api.VirtualHostSpec(row.VirtualHostSpec), IfRevision: &row.Revision}
		p.Policies[name] = policySet{}
	}
	return p.Hosts[name]
}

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
	if h.Limits != nil {
		p.warnOfLimits(h.Name)
	}
	return set.Check()
}

func (p *Plan) warnOfLimits(host string) {
	p.Warnings.Addf("the limits on the connections and queues of virtual host %.255q do not apply in NekoQ", host)
}

// hostOf returns the virtual host for an item's field vhost.
func (p *Plan) hostOf(field string) (string, error) {
	host := cmp.Or(p.into, field)
	switch p.from = cmp.Or(p.from, field); {
	case host == "":
		return "", errors.New("vhost is missing; import the export of one virtual host with --vhost, or at /api/definitions/VHOST")
	case p.into != "" && field != "" && field != p.from:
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
	if err != nil || item.Pattern == nil {
		return cmp.Or(err, errors.New("pattern is missing; use .* for all names"))
	}
	set, err := declaration.ParsePolicy(&api.SetPolicyRequest{
		PolicyID:   api.PolicyID{VirtualHost: host, Name: item.Name, Operator: operator},
		PolicySpec: api.PolicySpec{Pattern: *item.Pattern, ApplyTo: item.ApplyTo, Priority: item.Priority, Definition: json.RawMessage(item.Definition)},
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
	case "vhost-limits":
		if len(item.Value) > len("{}") { // RabbitMQ keeps the record of a lifted limit
			p.warnOfLimits(cmp.Or(p.into, item.VHost))
		}
		return nil
	}
	return fmt.Errorf("the component %q is not supported; remove it from the file. A pipeline can replace a shovel between two queues", item.Component)
}

func (p *Plan) addExchange(e exchange) error {
	if e.Name == topology.DefaultExchange && e.Type == "direct" {
		return nil
	}
	return p.addObject(e.queue, &api.Definition{Kind: api.ExchangeDefinition, Type: e.Type, Internal: e.Internal})
}

func (p *Plan) addQueue(q queue) error {
	arguments := map[string]json.RawMessage{}
	if q.Type != "" && q.Type != "classic" && (q.Arguments == nil || json.Unmarshal(q.Arguments, &arguments) == nil) && arguments["x-queue-type"] == nil {
		arguments["x-queue-type"], _ = json.Marshal(q.Type)
		q.Arguments, _ = json.Marshal(arguments)
	}
	return p.addObject(q, &api.Definition{Kind: api.QueueDefinition})
}

func (p *Plan) addObject(item queue, d *api.Definition) error {
	host, err := p.hostOf(item.VHost)
	if err != nil || p.skips(d.Kind, item.Name) || isReserved(item.Name) {
		return err
	}
	d.Name, d.Durable, d.AutoDelete, d.Arguments = vhost.Join(host, item.Name), *cmp.Or(item.Durable, new(true)), item.AutoDelete, json.RawMessage(item.Arguments)

	key := [2]string{d.Kind, d.Name}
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
func (p *Plan) skips(kind, name string) bool {
	_, builtin := builtinType(name)
	skipped := isReserved(name) && !(builtin && kind == api.ExchangeDefinition)
	if skipped {
		p.Warnings.Addf("skipped the %s %.255q and its bindings: the prefix amq. is reserved", kind, name)
	}
	return skipped
}

func (p *Plan) addBinding(b binding) error {
	host, err := p.hostOf(b.VHost)
	d := &api.Definition{
		Kind: api.BindingDefinition, Name: vhost.Join(host, b.Source), Destination: vhost.Join(host, b.Destination),
		ToExchange: b.DestinationType == api.ExchangeDefinition, Key: b.RoutingKey, Arguments: json.RawMessage(b.Arguments),
	}
	switch {
	case err != nil:
		return err
	case b.DestinationType != api.QueueDefinition && !d.ToExchange:
		return errs.Invalid("destination_type", b.DestinationType, "queue or exchange")
	case b.Source == topology.DefaultExchange && b.RoutingKey == b.Destination, p.skips(api.ExchangeDefinition, b.Source), p.skips(b.DestinationType, b.Destination):
		return nil
	}

	c, err := declaration.ParseDefinition(p.topo, d)
	if err != nil {
		return err
	}
	p.Bindings = append(p.Bindings, d)
	source, sourceErr := p.find(api.ExchangeDefinition, d.Name)
	_, err = p.find(b.DestinationType, d.Destination)
	return cmp.Or(sourceErr, err, (&topology.AMQPBinding{Type: source, Arguments: c.Payload.(*amqptable.ChangeBinding).Arguments}).CheckMatch())
}

// find checks that an object exists after the import, and returns the type of an exchange.
func (p *Plan) find(kind, name string) (topology.ExchangeType, error) {
	if topic, exists := p.topo.GetTopic(name); exists && kind == api.ExchangeDefinition {
		return topic.AsExchange().Type, nil
	}
	if d := p.declared[[2]string{kind, name}]; d != nil {
		t, _ := topology.ParseExchangeType(d.Type)
		return t, nil
	}
	t, builtin := builtinType(vhost.Local(name))
	if _, exists := p.topo.GetQueue(name); builtin || (exists && kind == api.QueueDefinition) {
		return t, nil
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

func (p *Plan) checkRoom() (err error) {
	check := func(what string, added, free int) {
		if added > free {
			err = errs.New(errs.QuotaExceeded, "the file adds %d %s, and only %d more fit; delete unused ones", added, what, free)
		}
	}

	queues := 0
	policies := 0
	for _, d := range p.Objects {
		if _, exists := p.topo.GetQueue(d.Name); !exists && d.Kind == api.QueueDefinition {
			queues++
		}
	}
	for host, set := range p.Policies {
		added := 0
		cost := 0
		for id, policy := range set {
			cost += policy.AddedCost(p.topo)
			if _, exists := p.topo.GetPolicy(id); !exists {
				added++
			}
		}
		policies += added
		err = cmp.Or(err, amqptable.CheckPatternCost(p.topo, host, cost))
		check("policies to virtual host "+host, added, amqptable.MaxPoliciesInHost-len(slices.Collect(p.topo.PoliciesIn(host))))
	}
	check("policies", policies, amqptable.MaxPolicies-p.topo.CountPolicies())
	check("queues", queues, p.topo.FreeQueues())
	check("virtual hosts", len(p.NewHosts()), p.topo.FreeVirtualHosts())
	return err
}
