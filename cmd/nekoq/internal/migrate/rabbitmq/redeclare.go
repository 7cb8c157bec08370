package rabbitmq

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/services/errs"
)

// When the consumer of an auto-delete queue moves, RabbitMQ deletes the queue, and the producers that have not moved
// no longer reach it. So --follow declares it there again, as that consumer would after a restart.

// redeclareWindow is how long a consumer may take to arrive in NekoQ. Most such queues never get one again.
const redeclareWindow = 10 * time.Minute

// deletedQueue is an auto-delete queue with what RabbitMQ may have deleted together with it.
type deletedQueue struct {
	*queue
	routes []api.Definition // its bindings, and the auto-delete exchanges that lead to it with theirs
	at     time.Time
}

func (s *snapshot) routesTo(q *queue) (routes []api.Definition) {
	autoDelete := map[string]api.Definition{}
	for _, d := range s.definitions {
		if d.Kind == api.ExchangeDefinition && d.AutoDelete {
			autoDelete[d.Name] = d
		}
	}

	for ends := []api.Definition{q.definition()}; len(ends) > 0; ends = ends[1:] {
		for _, d := range s.definitions {
			if d.Destination != ends[0].Name || destinationOf(d) != keyOf(ends[0]) {
				continue
			}
			routes = append(routes, d)
			if exchange, ok := autoDelete[d.Name]; ok {
				delete(autoDelete, d.Name)
				routes = append(routes, exchange)
				ends = append(ends, exchange)
			}
		}
	}
	return routes
}

// redeclare declares those deleted queues in RabbitMQ that now have consumers in NekoQ.
func (s *source) redeclare(ctx context.Context, run *migrate.Run, p *plan) error {
	maps.DeleteFunc(s.deleted, func(_ string, q deletedQueue) bool {
		return p.wants(keyOf(q.definition())) || time.Since(q.at) > redeclareWindow
	})
	var queues []api.Definition
	for _, name := range slices.Sorted(maps.Keys(s.deleted)) {
		queues = append(queues, s.deleted[name].definition())
	}
	c, err := compare(ctx, run, queues...)
	if err != nil {
		return err
	}

	for i, status := range c.Results {
		q := s.deleted[queues[i].Name]
		if status.State != api.DefinitionEqual && status.State != api.DefinitionOutdated {
			continue
		}
		switch list, err := migrate.Call(ctx, run, &api.ListConsumers, &api.ListConsumersRequest{Queue: q.stored}); {
		case err != nil && !errs.Has(err, errs.NotFound):
			return err
		case err != nil || len(list.Consumers) == 0:
			continue
		}

		switch _, err := s.request(ctx, http.MethodPost, pathOf("definitions", q.VHost), q.file()); {
		case err == nil:
			run.Report.Change("queue", q.stored, "its consumer has moved, so it was declared in RabbitMQ again; what was published there in between is lost")
		case errs.Has(err, errs.Unavailable):
			return err
		default:
			run.Report.Change("queue", q.stored, "it cannot be declared in RabbitMQ again: %s", errs.From(err).Message)
		}
		delete(s.deleted, q.stored)
	}
	return nil
}

// file returns the queue and its routes as the definitions of one virtual host.
func (q deletedQueue) file() []byte {
	lists := map[string][]map[string]any{}
	for _, d := range append([]api.Definition{q.definition()}, q.routes...) {
		item := map[string]any{"name": vhost.Local(d.Name), "durable": d.Durable, "auto_delete": d.AutoDelete}
		switch d.Kind {
		case api.ExchangeDefinition:
			item["type"] = d.Type
			item["internal"] = d.Internal
		case api.BindingDefinition:
			kind, _, _ := strings.Cut(destinationOf(d), " ")
			item = map[string]any{"source": vhost.Local(d.Name), "destination": vhost.Local(d.Destination), "destination_type": kind, "routing_key": d.Key}
		}
		item["arguments"] = json.RawMessage(cmp.Or(string(d.Arguments), "{}"))
		lists[d.Kind+"s"] = append(lists[d.Kind+"s"], item)
	}
	text, _ := json.Marshal(lists) // its arguments came from json.Marshal
	return text
}
