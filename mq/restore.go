package mq

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"

	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/declaration"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// maxRestoreBytes has room for the JSON of the largest message that any setting allows.
const maxRestoreBytes = 25 << 20

// queueRestorer brings back a queue that nekoq backup extract has read as a PastQueue. Its requests carry
// stored encodings, but come from a client, so it validates them like any others.
type queueRestorer struct {
	node
	limiter *publishLimiter
}

func (r *queueRestorer) restoreQueue(ctx context.Context, req *api.RestoreQueueRequest) (*api.Imported, error) {
	spec, err := queueSpec(&api.SetQueueRequest{Queue: req.Queue, QueueSpec: req.QueueSpec})
	for name := range req.Groups {
		err = cmp.Or(err, api.CheckName("groups", cmp.Or(name, "default")))
	}
	if err := cmp.Or(err, memory.CheckHeap()); err != nil {
		return nil, err
	}

	p := &queuetable.RestoreQueue{Name: req.Queue, Queue: topology.Queue{QueueSpec: spec}, Groups: map[string]bool{}}
	if len(req.Groups) == 0 || req.AMQP != nil {
		p.Groups[topology.DefaultGroup] = false
	}
	maps.Copy(p.Groups, req.Groups)

	if d := req.AMQP; d != nil {
		if err := cmp.Or(checkFieldTable(d.Policy), checkFieldTable(d.Settings), checkFieldTable(d.Arguments)); err != nil {
			return nil, err
		}
		effective := declaration.Queue{Name: req.Queue, Durable: d.Durable, AutoDelete: d.AutoDelete, Arguments: slices.Concat(d.Policy, d.Settings, d.Arguments)}
		parsed, err := effective.Parse(topology.Client{})
		if err != nil {
			return nil, err
		}
		parsed.Definition.Arguments = d.Arguments
		parsed.Definition.Settings = d.Settings
		p.Queue.AMQP = parsed.Definition
		p.Queue.Imported = d.Imported || len(d.Policy) > 0
		p.Queue.Policy = d.Policy
	}
	_, err = replica.Submit(ctx, r.replica, queuetable.KindRestoreQueue, record.Encode(p))
	return &api.Imported{}, err
}

func checkFieldTable(t content.Table) error {
	if err := t.Validate(); err != nil {
		return errs.New(errs.InvalidArgument, "arguments: not an AMQP field table: %v", err)
	}
	return nil
}

func (r *queueRestorer) restoreBinding(ctx context.Context, req *api.RestoreBindingRequest) (*api.Imported, error) {
	if err := cmp.Or(checkFieldTable(req.Arguments), memory.CheckHeap()); err != nil {
		return nil, err
	}
	p := &amqptable.ChangeBinding{Topic: req.Topic, Queue: req.Queue, Key: string(req.Key), Arguments: req.Arguments}
	_, err := replica.Submit(ctx, r.replica, amqptable.KindChangeBinding, record.Encode(p))
	return &api.Imported{}, err
}

func (r *queueRestorer) restoreMessages(ctx context.Context, req *api.RestoreMessagesRequest) (_ *api.RestoredMessages, err error) {
	if !slices.Contains([]string{queuetable.ListQueued, queuetable.ListDelayed, queuetable.ListDead}, req.List) {
		return nil, errs.Invalid("list", req.List, "queued, delayed or dead")
	}
	p := &queuetable.Restore{
		Queue: req.Queue, Group: req.Group, List: req.List, Source: req.Source, Offset: req.Offset, Created: req.Created, Dropped: req.Dropped,
	}
	seen := map[stored.ID]bool{}
	size := 0
	for i, sent := range req.Messages {
		m, err := record.Decode[queuetable.PastMessage](sent.Record)
		inRange := m.ID.Revision > 0 && m.Priority <= math.MaxUint8 && len(m.History) <= queuetable.MaxHistory+1 &&
			len(m.Topic) <= vhost.MaxStoredName && len(vhost.Local(m.Topic)) <= api.MaxResourceName && max(m.Sent, m.Time) <= math.MaxInt64/1_000_000
		if err != nil || !inRange || seen[m.ID] || (!req.DryRun && !isPublishable(sent.Message)) {
			return nil, errs.New(errs.InvalidArgument, "messages[%d]: it is repeated, or not a message from a backup", i)
		}
		m.Message = sent.Message
		seen[m.ID] = true
		p.Messages = append(p.Messages, m)
		size = size + len(m.Message)
	}

	var result replica.Result
	if req.DryRun {
		err = replica.WithView(ctx, r.replica, replica.Linearizable, func(v *state.View) (err error) {
			group, _ := topology.Read(v).GetGroup(p.Queue, p.Group)
			result.Data, err = p.Compare(v, &group)
			return err
		})
	} else if err = r.limiter.throttle(ctx, len(p.Messages), size); err == nil {
		result, err = replica.Submit(ctx, r.replica, queuetable.KindRestore, record.Encode(p))
	}

	resp := &api.RestoredMessages{Outcomes: []string{}}
	for _, outcome := range result.Data {
		resp.Outcomes = append(resp.Outcomes, queuetable.RestoreOutcomes[outcome])
	}
	return resp, err
}

// isPublishable repeats the checks of a publish, on which appliers and listeners rely.
func isPublishable(encoded []byte) bool {
	m, err := stored.DecodeMessage(encoded)
	if err == nil && m.AMQP != nil {
		_, err = stored.NewAMQPMessage(m.AMQP.Exchange, m.Key, m.AMQP.Properties, nil)
	}
	head := api.NewMessage{Key: m.Key, Headers: streams.Headers(m.Headers)}
	_, headErr := encodeMessage(&head, amqpRules)
	return err == nil && headErr == nil && (m.AMQP == nil || len(vhost.Local(m.AMQP.Exchange)) <= content.MaxShortString)
}
