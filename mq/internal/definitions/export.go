package definitions

import (
	"encoding/json"

	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/access/rabbitmq"
)

// objectCost is the memory that the export of an exchange, a queue or a binding takes.
const objectCost = 1 << 10

// NewFile returns an empty file for the whole broker or, without accounts, for one virtual host.
func NewFile(accounts *rabbitmq.Definitions) *File {
	if accounts != nil {
		for i := range accounts.Users {
			accounts.Users[i].PasswordHash = rabbitmq.HiddenHash
		}
	}
	return &File{Definitions: accounts, Policies: []policy{}, Parameters: []parameter{}, Exchanges: []exchange{}, Queues: []queue{}, Bindings: []binding{}}
}

// AddHost adds a virtual host with its limits, policies and objects, and reserves the memory to encode those.
func (f *File) AddHost(t *topology.Topology, host string, reserve func(bytes int) error) error {
	row, _ := t.GetVirtualHost(host)

	var in string
	if f.Definitions != nil {
		m := metadata{row.Description, row.Tags, row.DefaultQueueType}
		in = host
		f.VirtualHosts = append(f.VirtualHosts, virtualHost{Name: host, metadata: m, Metadata: m})
	}

	if limits := LimitsOf(row.Limits); len(limits) > 0 {
		value, _ := json.Marshal(limits) // integers always encode
		f.Parameters = append(f.Parameters, parameter{named{limitsParameter, in}, limitsComponent, value})
	}
	if row.Limits.MaxBytes != nil {
		f.Omitted++
	}

	for p := range t.PoliciesIn(host) {
		item := policy{named{p.Name, in}, policyValue{&p.Pattern, p.ApplyTo, p.Priority, object(p.Definition)}}
		if p.Operator {
			value, _ := json.Marshal(item.policyValue) // the definition was validated
			f.Parameters = append(f.Parameters, parameter{item.named, operatorPolicy, value})
		} else {
			f.Policies = append(f.Policies, item)
		}
	}

	before := f.countObjects()
	f.addObjects(t, host, in)
	return reserve(objectCost * (f.countObjects() - before))
}

func (f *File) countObjects() int { return len(f.Exchanges) + len(f.Queues) + len(f.Bindings) }

// addObjects skips built-in, exclusive and server-named objects, and counts what the format cannot express.
func (f *File) addObjects(t *topology.Topology, host, in string) {
	exported := map[string]bool{}
	for name, row := range t.QueuesIn(host) {
		q := row.AMQP
		if q == nil || q.HasSettings() {
			f.Omitted++
		}
		if q != nil && !row.Exclusive() && !t.IsBuiltin(name) {
			exported[name] = true
			f.Queues = append(f.Queues, queue{named{vhost.Local(name), in}, "", &q.Durable, q.AutoDelete, objectOf(q.Arguments)})
		}
	}

	for name, topic := range t.TopicsIn(host) {
		local := vhost.Local(name)
		e := topic.Exchange
		if e == nil {
			f.Omitted++
		} else if !t.IsBuiltin(name) {
			f.Exchanges = append(f.Exchanges, exchange{queue{named{local, in}, e.DeclaredType(), &e.Durable, e.AutoDelete, objectOf(e.DeclaredArguments())}, e.Internal})
		}

		for _, b := range t.Bindings(name) {
			switch to, _ := t.GetTopic(b.ToTopic); {
			case e == nil || b.AMQP == nil:
				f.Omitted++
			case exported[b.Queue]:
				f.Bindings = append(f.Bindings, binding{in, local, vhost.Local(b.Queue), api.QueueDefinition, b.Pattern, objectOf(b.AMQP.Arguments)})
			case to.Exchange != nil:
				f.Bindings = append(f.Bindings, binding{in, local, vhost.Local(b.ToTopic), api.ExchangeDefinition, b.Pattern, objectOf(b.AMQP.Arguments)})
			}
		}
	}
}

func objectOf(t content.Table) object { return object(content.Nested(t).Text()) }
