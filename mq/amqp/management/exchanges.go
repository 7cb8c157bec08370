package management

import (
	"encoding/json"

	"nekoq/internal/vhost"
	"nekoq/mq/amqp"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/replica"
	"nekoq/services/state"
)

var exchangeRoutes = []route{
	{pattern: "GET exchanges", tag: management, handle: listExchanges},
	{pattern: "GET exchanges/{vhost}", tag: management, handle: listExchanges},
	{pattern: "GET exchanges/{vhost}/{exchange}", tag: management, handle: func(r *request) (any, error) { return r.describeExchange(r.exchange("exchange")) }},
	{pattern: "PUT exchanges/{vhost}/{exchange}", tag: management, handle: putExchange},
	{pattern: "DELETE exchanges/{vhost}/{exchange}", tag: management, handle: deleteExchange},
}

// exchange returns the stored name of an exchange in the path, where amq.default stands for the default exchange.
func (r *request) exchange(wildcard string) string {
	if name := r.PathValue(wildcard); name != "amq.default" {
		return vhost.Join(r.host, name)
	}
	return vhost.Prefix(r.host)
}

func listExchanges(r *request) (any, error) { return r.exchanges(), nil }

func (r *request) exchanges() (list []entry) {
	add := func(name string) {
		list = append(list, entry{vhost.Local(name), func() (object, error) { return r.describeExchange(name) }})
	}
	for _, host := range r.hosts() {
		add(vhost.Prefix(host))
		for name := range r.topo.TopicsIn(host) {
			add(name)
		}
	}
	return list
}

func (r *request) describeExchange(name string) (object, error) {
	topic, exists := r.topo.GetTopic(name)
	e := topic.AsExchange()
	if topology.IsDefaultExchange(name) {
		e.Type = topology.DirectExchange
	} else if !exists {
		return nil, topology.NoExchange(name)
	}

	item := object{
		"name": vhost.Local(name), "vhost": vhost.Of(name), "type": e.DeclaredType(), "policy": orNull(topic.Policy.Name),
		"durable": e.Durable, "auto_delete": e.AutoDelete, "internal": e.Internal, "arguments": tableJSON(e.DeclaredArguments()),
	}
	if !topic.IsDelayed() {
		return item, nil
	}

	count, err := replica.Read(r.ctx, r.Replica, replica.Stale, func(v *state.View) queuetable.Count { return queuetable.StoredCount(v, topic.Number) })
	item["messages_delayed"] = count.Delayed
	return item, err
}

func putExchange(r *request) (any, error) {
	body := struct {
		Type              string
		Durable, Internal boolean
		AutoDelete        boolean `json:"auto_delete"`
		Arguments         json.RawMessage
	}{Type: "direct"}
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	isNew, err := r.Service.Declare(r.ctx, &api.Definition{
		Kind: api.ExchangeDefinition, Name: r.exchange("exchange"), Type: body.Type,
		Durable: bool(body.Durable), AutoDelete: bool(body.AutoDelete), Internal: bool(body.Internal), Arguments: body.Arguments,
	})
	return putStatus(isNew), err
}

func deleteExchange(r *request) (any, error) {
	name := r.exchange("exchange")
	if _, err := r.describeExchange(name); err != nil {
		return nil, err
	}
	return noContent, r.withChannel(func(ch amqp.LocalChannel) error { return ch.DeleteExchange(vhost.Local(name), r.flag("if-unused")) })
}
