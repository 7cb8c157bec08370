package mq

import (
	"context"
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

// restoreQueue creates a queue together with its consumer groups.
func (r *queueRestorer) restoreQueue(ctx context.Context, req *api.RestoreQueueRequest) (*api.Imported, error) {
	spec, err := queueSpec(&api.SetQueueRequest{Queue: req.Queue, QueueSpec: req.QueueSpec})
	if err != nil {
		return nil, err
	}
	limits, err := deliveryLimits(&req.QueueSpec)
	if err != nil {
		return nil, err
	}
	groups, err := restoredGroups(req)
	if err != nil {
		return nil, err
	}
	if err := memory.CheckHeap(); err != nil {
		return nil, err
	}

	queue := topology.Queue{QueueSpec: spec, Limits: limits, Paused: req.Paused, DedupeWindow: toStoredDedupeWindow(req.DedupeWindow)}
	if d := req.AMQP; d != nil {
		queue.AMQP, err = parseRestoredDeclaration(req.Queue, d)
		if err != nil {
			return nil, err
		}
		queue.Imported = d.Imported || len(d.Policy) > 0
		queue.Policy = d.Policy
	}

	restore := &queuetable.RestoreQueue{Name: req.Queue, Queue: queue, Groups: groups}
	_, err = replica.Submit(ctx, r.replica, queuetable.KindRestoreQueue, record.Encode(restore))
	return &api.Imported{}, err
}

// restoredGroups returns the groups that the queue gets, and whether each is paused.
func restoredGroups(req *api.RestoreQueueRequest) (map[string]bool, error) {
	groups := map[string]bool{}
	if len(req.Groups) == 0 || req.AMQP != nil { // AMQP clients consume from the default group
		groups[topology.DefaultGroup] = false
	}

	for name, paused := range req.Groups {
		if name != topology.DefaultGroup {
			if err := api.CheckName("groups", name); err != nil {
				return nil, err
			}
		}
		groups[name] = paused
	}
	return groups, nil
}

// parseRestoredDeclaration validates the declaration of a queue, and returns its stored form.
func parseRestoredDeclaration(queue string, d *api.AMQPDeclaration) (*topology.AMQPQueue, error) {
	tables := []content.Table{d.Policy, d.Settings, d.Arguments}
	for _, table := range tables {
		if err := checkFieldTable(table); err != nil {
			return nil, err
		}
	}

	// The queue's behaviour follows from all three tables.
	effective := declaration.Queue{
		Name:       queue,
		Durable:    d.Durable,
		AutoDelete: d.AutoDelete,
		Arguments:  slices.Concat(tables...),
	}
	parsed, err := effective.Parse(topology.Client{})
	if err != nil {
		return nil, err
	}

	// They are stored apart, because a redeclaration is compared with the declared arguments.
	definition := parsed.Definition
	definition.Arguments = d.Arguments
	definition.Settings = d.Settings
	return definition, nil
}

func checkFieldTable(t content.Table) error {
	if err := t.Validate(); err != nil {
		return errs.New(errs.InvalidArgument, "arguments: not an AMQP field table: %v", err)
	}
	return nil
}

// restoreBinding creates an AMQP binding, which Bind cannot do.
func (r *queueRestorer) restoreBinding(ctx context.Context, req *api.RestoreBindingRequest) (*api.Imported, error) {
	if err := checkFieldTable(req.Arguments); err != nil {
		return nil, err
	}
	if err := memory.CheckHeap(); err != nil {
		return nil, err
	}

	binding := &amqptable.ChangeBinding{Topic: req.Topic, Queue: req.Queue, Key: string(req.Key), Arguments: req.Arguments}
	_, err := replica.Submit(ctx, r.replica, amqptable.KindChangeBinding, record.Encode(binding))
	return &api.Imported{}, err
}

// restoreMessages stores the messages that a group lacks, and reports what became of each.
func (r *queueRestorer) restoreMessages(ctx context.Context, req *api.RestoreMessagesRequest) (*api.RestoredMessages, error) {
	restore, err := parseRestore(req)
	if err != nil {
		return nil, err
	}

	var outcomes []byte
	if req.DryRun {
		outcomes, err = r.compare(ctx, restore)
	} else {
		outcomes, err = r.submit(ctx, restore)
	}

	resp := &api.RestoredMessages{Outcomes: []string{}}
	for _, outcome := range outcomes {
		resp.Outcomes = append(resp.Outcomes, queuetable.RestoreOutcomes[outcome])
	}
	return resp, err
}

// compare finds out which messages are missing, and changes nothing.
func (r *queueRestorer) compare(ctx context.Context, restore *queuetable.Restore) (outcomes []byte, err error) {
	err = replica.WithView(ctx, r.replica, replica.Linearizable, func(view *state.View) (err error) {
		group, _ := topology.Read(view).GetGroup(restore.Queue, restore.Group) // in a dry run, it may not exist yet
		outcomes, err = restore.Compare(view, &group)
		return err
	})
	return outcomes, err
}

// submit stores the missing messages, within the rate limits of a publish.
func (r *queueRestorer) submit(ctx context.Context, restore *queuetable.Restore) (outcomes []byte, err error) {
	size := 0
	for _, m := range restore.Messages {
		size += len(m.Message)
	}
	if err := r.limiter.throttle(ctx, len(restore.Messages), size); err != nil {
		return nil, err
	}

	result, err := replica.Submit(ctx, r.replica, queuetable.KindRestore, record.Encode(restore))
	return result.Data, err
}

// parseRestore validates a request, and returns its command.
func parseRestore(req *api.RestoreMessagesRequest) (*queuetable.Restore, error) {
	lists := []string{queuetable.ListQueued, queuetable.ListDelayed, queuetable.ListDead}
	if !slices.Contains(lists, req.List) {
		return nil, errs.Invalid("list", req.List, "queued, delayed or dead")
	}

	restore := &queuetable.Restore{
		Queue:   req.Queue,
		Group:   req.Group,
		List:    req.List,
		Source:  req.Source,
		Offset:  req.Offset,
		Created: req.Created,
		Dropped: req.Dropped,
	}
	seen := map[stored.ID]bool{}
	for i, sent := range req.Messages {
		m, ok := parseBackupMessage(sent, req.DryRun)
		if !ok || seen[m.ID] {
			return nil, errs.New(errs.InvalidArgument, "messages[%d]: it is repeated, or not a message from a backup", i)
		}
		seen[m.ID] = true
		restore.Messages = append(restore.Messages, m)
	}
	return restore, nil
}

// parseBackupMessage joins a message's record and its content, which a dry run does not need.
func parseBackupMessage(sent api.BackupMessage, dryRun bool) (m queuetable.PastMessage, ok bool) {
	m, err := record.Decode[queuetable.PastMessage](sent.Record)
	if err != nil || !isValidRecord(&m) {
		return m, false
	}

	m.Message = sent.Message
	return m, dryRun || isPublishable(m.Message)
}

// isValidRecord reports whether the fields of m are within the ranges that the appliers store.
func isValidRecord(m *queuetable.PastMessage) bool {
	const maxUnixMillis = math.MaxInt64 / 1_000_000 // a later time overflows in nanoseconds

	return m.ID.Revision > 0 &&
		m.Priority <= math.MaxUint8 &&
		len(m.History) <= queuetable.MaxHistory+1 &&
		len(m.Stack) <= queuetable.MaxStackBytes &&
		len(m.Topic) <= vhost.MaxStoredName &&
		len(vhost.Local(m.Topic)) <= api.MaxResourceName &&
		m.Sent <= maxUnixMillis &&
		m.Time <= maxUnixMillis
}

// isPublishable repeats the checks of a publish, on which appliers and listeners rely.
func isPublishable(encoded []byte) bool {
	m, err := stored.DecodeMessage(encoded)
	if err != nil {
		return false
	}

	if m.AMQP != nil {
		if len(vhost.Local(m.AMQP.Exchange)) > content.MaxShortString {
			return false
		}
		if _, err := stored.NewAMQPMessage(m.AMQP.Exchange, m.Key, m.AMQP.Properties, nil); err != nil {
			return false
		}
	}

	head := api.NewMessage{Key: m.Key, Headers: streams.Headers(m.Headers)}
	_, err = encodeMessage(&head, amqpRules)
	return err == nil
}
