package mq

import (
	"context"

	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/declaration"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// Limits of the JSON of api.MaxImport definitions, and of as many messages without their content.
const (
	maxDefinitionsBytes = 4 << 20
	maxEnvelopesBytes   = 512 << 10
)

// maxFree stands for no limit. Every JSON parser reads it exactly.
const maxFree = 1 << 50

// rabbitMQMigration stores the definitions and messages that nekoq migrate reads from a RabbitMQ broker.
// Each write carries the migration's fence, so that a repeated batch or a replaced command changes nothing.
type rabbitMQMigration struct {
	node
	limiter *publishLimiter
}

func (r *rabbitMQMigration) compareDefinitions(ctx context.Context, req *api.CompareDefinitionsRequest) (*api.Comparison, error) {
	view, err := r.view(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	topo := topology.Read(view)
	maxBytes := r.limiter.maxMessageBytes(topology.DefaultExchange)
	var usage *amqptable.Usage
	if req.Usage {
		usage = amqptable.ReadUsage(view)
	}

	results := make([]api.DefinitionStatus, len(req.Definitions))
	for i, d := range req.Definitions {
		results[i] = compareDefinition(topo, usage, &d)
		if d.Kind == api.QueueDefinition && results[i].State == api.DefinitionEqual {
			room := queuetable.RoomOf(view, topo, d.Name)
			largest := min(room.Bytes, room.DataBytes) / uint64(maxBytes)
			results[i].Room = int(min(api.MaxImport, room.Messages, max(largest, 1)))
			results[i].FreeMessages = min(room.Messages, maxFree)
			results[i].FreeBytes = min(room.Bytes, room.DataBytes, maxFree)
			group, _ := topo.GetGroup(d.Name, topology.DefaultGroup)
			results[i].Consumers = queuetable.ConsumerCount(view, group.Number)

			queue, _ := topo.GetQueue(d.Name)
			suspension, _ := queuetable.ReadSuspension(view, &queue, group.Number)
			results[i].Consumed = suspension.Consumed || results[i].Consumers > 0
		}
	}
	return &api.Comparison{Results: results, MaxMessageBytes: maxBytes, FreeQueues: topo.FreeQueues()}, nil
}

func compareDefinition(topo *topology.Topology, usage *amqptable.Usage, d *api.Definition) api.DefinitionStatus {
	object, err := declaration.ParseImport(d)
	if err != nil {
		return api.DefinitionStatus{State: api.DefinitionUnsupported, Reason: errs.From(err).Message}
	}
	if topo.CheckVirtualHost(vhost.Of(d.Name)) != nil {
		return api.DefinitionStatus{State: api.DefinitionMissing}
	}
	state, conflict := object.Compare(topo)
	if conflict != nil {
		return api.DefinitionStatus{State: api.DefinitionConflicting, Reason: errs.From(conflict).Message, InUse: usage != nil}
	}
	return api.DefinitionStatus{State: state, InUse: usage != nil && state != api.DefinitionMissing && object.InUse(usage)}
}

func (r *rabbitMQMigration) importDefinitions(ctx context.Context, req *api.ImportDefinitionsRequest) (*api.Imported, error) {
	if err := memory.CheckHeap(); err != nil && !req.Remove {
		return nil, err
	}
	p, err := r.planImport(ctx, req)
	if err != nil {
		return nil, err
	}

	return r.submit(ctx, amqptable.KindImportDefinitions, p.Fence, p)
}

// planImport leaves out the definitions that conflict, and the removals of what is in use.
func (r *rabbitMQMigration) planImport(ctx context.Context, req *api.ImportDefinitionsRequest) (*amqptable.ImportDefinitions, error) {
	view, err := r.view(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	var usage *amqptable.Usage
	if req.Remove {
		usage = amqptable.ReadUsage(view)
	}

	p := &amqptable.ImportDefinitions{Fence: migrationtable.Fence(req.Fence), Remove: req.Remove}
	for _, d := range req.Definitions {
		object, err := declaration.ParseImport(&d)
		if err != nil {
			return nil, err
		}
		if _, conflict := object.Compare(topology.Read(view)); conflict == nil && (usage == nil || !object.InUse(usage)) {
			object.AddTo(p)
		}
	}

	if req.Remove {
		return p, nil
	}
	return p, checkHostQueues(topology.Read(view), p.Queues)
}

// checkHostQueues rejects an import whose new queues exceed the limit of a virtual host. The applier would skip those.
func checkHostQueues(topo *topology.Topology, queues []amqptable.QueueImport) error {
	added := map[string]int64{}
	for _, q := range queues {
		if _, exists := topo.GetQueue(q.Name); !exists {
			added[vhost.Of(q.Name)]++
		}
	}

	for host, count := range added {
		if err := topo.CheckHostQueues(host, count); err != nil {
			return err
		}
	}
	return nil
}

func (r *rabbitMQMigration) importMessages(ctx context.Context, req *api.ImportMessagesRequest) (*api.Imported, error) {
	p := &amqptable.ImportMessages{Fence: migrationtable.Fence(req.Fence), Queue: req.Queue}
	total := 0
	for i, m := range req.Messages {
		if limit := r.limiter.maxMessageBytes(topology.DefaultExchange); m.Size() > limit {
			return nil, errs.New(errs.TooLarge, "messages[%d]: %d bytes exceed the limit of %d; raise mq.max_message_bytes", i, m.Size(), limit)
		}
		total += m.Size()
		if limit := r.limiter.maxPublishBytes(); total > limit {
			return nil, errs.New(errs.TooLarge, "messages: %d bytes exceed mq.max_publish_bytes = %d; send fewer", total, limit)
		}

		message, err := stored.NewAMQPMessage(m.Exchange, string(m.Key), m.Properties, m.Body)
		if err != nil {
			return nil, err
		}
		p.Messages = append(p.Messages, stored.EncodeMessage(&message))
	}

	if err := r.limiter.throttle(ctx, len(p.Messages), total); err != nil {
		return nil, err
	}
	return r.submit(ctx, amqptable.KindImportMessages, p.Fence, p)
}

func (r *rabbitMQMigration) submit(ctx context.Context, kind command.Kind, fence migrationtable.Fence, payload record.Fields) (*api.Imported, error) {
	if fence.System != amqptable.ImportSystem {
		return nil, errs.Invalid("fence.system", fence.System, amqptable.ImportSystem)
	}
	if _, err := replica.Submit(ctx, r.replica, kind, record.Encode(payload)); err != nil {
		return nil, err
	}
	return &api.Imported{}, nil
}
