package definitions

import (
	"encoding/json"

	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/access/rabbitmq"
)

// NewFile returns an empty file for the whole broker or, without accounts, for one virtual host.
func NewFile(accounts *rabbitmq.Definitions) *File {
	return &File{Definitions: accounts, Policies: []policy{}, Parameters: []parameter{}, Exchanges: []exchange{}, Queues: []queue{}, Bindings: []binding{}}
}

// AddHost adds a virtual host with its policies and objects.
func (f *File) AddHost(t *topology.Topology, host string, objects []api.Definition) {
	var in string
	if f.Definitions != nil {
		row, _ := t.GetVirtualHost(host)
		m := metadata{row.Description, row.Tags, row.DefaultQueueType}
		in, f.VirtualHosts = host, append(f.VirtualHosts, virtualHost{Name: host, metadata: m, Metadata: m})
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

	for _, d := range objects {
		q := queue{named{vhost.Local(d.Name), in}, d.Type, new(d.Durable), d.AutoDelete, object(d.Arguments)}
		switch d.Kind {
		case api.ExchangeDefinition:
			f.Exchanges = append(f.Exchanges, exchange{q, d.Internal})
		case api.QueueDefinition:
			f.Queues = append(f.Queues, q)
		default:
			f.Bindings = append(f.Bindings, binding{in, q.Name, vhost.Local(d.Destination), destinationKind(&d), d.Key, q.Arguments})
		}
	}
}

func destinationKind(d *api.Definition) string {
	if d.ToExchange {
		return api.ExchangeDefinition
	}
	return api.QueueDefinition
}
