package table

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/internal/share"
	"nekoq/internal/vhost"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

const noLimit = -1

func (b transferBroker) limit(host string, change topology.HostLimits) {
	b.t.Helper()
	row, _ := b.topology().GetVirtualHost(host)
	b.do(amqptable.KindSetVirtualHost, &amqptable.SetVirtualHost{Name: host, Limits: change, IfRevision: &row.Revision})
}

func (b transferBroker) limitBytes(host string, maxBytes int64) {
	b.t.Helper()
	b.limit(host, topology.HostLimits{MaxBytes: &maxBytes})
}

func (b transferBroker) hostBytes(host string) int64 {
	view := b.View()
	defer view.Release()
	return int64(queuetable.ReadHostBytes(view, topology.Read(view), host))
}

// fill lowers the limit of the default host to what it has.
func (b transferBroker) fill() { b.limitBytes(vhost.Default, b.hostBytes(vhost.Default)) }

func (b transferBroker) requireFull(kind command.Kind, payload []byte) {
	b.t.Helper()
	result, _ := b.Try(kind, payload)
	require.True(b.t, errs.Has(result.Err, errs.QuotaExceeded), "%v", result.Err)
	require.ErrorContains(b.t, result.Err, `virtual host "/" is full`)
}

func publishOf(topic string, after uint64, size int) []byte {
	p := queuetable.Publish{Topic: topic, After: after, Messages: [][]byte{body(size)}}
	return p.Encode()
}

// checkHostBytes compares the counter of each virtual host with its groups and topics, and those with their messages.
func checkHostBytes(t *testing.T, m *state.Machine) {
	view := m.View()
	defer view.Release()
	topo := topology.Read(view)

	counted := map[string]uint64{}
	for g := range topo.AscendGroups {
		count := queuetable.StoredCount(view, g.Number)
		counted[vhost.Of(g.Queue)] += count.Bytes + count.PreparedBytes
		require.NoError(t, queuetable.ScanDead(view, g.Number, stored.ID{}, func(_ stored.ID, letter queuetable.DeadLetter) bool {
			counted[vhost.Of(g.Queue)] += uint64(len(letter.Message))
			return true
		}))
	}
	for name, topic := range topo.Topics() {
		count := queuetable.StoredCount(view, topic.Number)
		counted[vhost.Of(name)] += count.Bytes + count.PreparedBytes + stored.Intact(queuetable.ReadLog(view, topic.Number)).Bytes
	}

	for name, host := range topo.VirtualHosts() {
		_, hasRow := view.Get(queuetable.HostBytes, []byte(name))
		require.Equal(t, host.Limits.MaxBytes != nil, hasRow, "the counter of %q", name)
		require.Equal(t, counted[name], queuetable.ReadHostBytes(view, topo, name), "the bytes of %q", name)
	}
}

// randomHost makes random changes to the objects and messages of one virtual host.
type randomHost struct {
	transferBroker
	r        *rand.Rand
	name     string
	held     []queuetable.Receipt
	prepared []stored.ID
}

// try applies a command that may be rejected.
func (h *randomHost) try(kind command.Kind, payload []byte) (data []byte, ok bool) {
	result, _ := h.Try(kind, payload)
	return result.Data, result.Err == nil
}

func (h *randomHost) stored(name string) string { return vhost.Join(h.name, name) }

// declare creates the objects that are missing.
func (h *randomHost) declare() {
	h.try(amqptable.KindSetVirtualHost, record.Encode(&amqptable.SetVirtualHost{Name: h.name}))
	h.try(topology.KindSetTopic, record.Encode(&topology.SetTopic{Name: h.stored("kept"), Spec: topology.TopicSpec{KeepMessages: 6}}))
	h.try(amqptable.KindDeclareExchange, record.Encode(&amqptable.DeclareExchange{Name: h.stored("later"), Exchange: delayedFanout()}))

	h.try(topology.KindSetQueue, record.Encode(&topology.SetQueue{Name: h.stored("0"), Spec: topology.QueueSpec{MaxDeliveries: 2, TTL: 3000}}))
	h.try(topology.KindSetQueue, record.Encode(&topology.SetQueue{Name: h.stored("1"), Spec: topology.QueueSpec{MaxBytes: 9000, DropOldest: true}}))
	h.try(amqptable.KindDeclareQueue, record.Encode(declarationOf(h.client, h.stored("2"), deadLetteringTo("0", topology.AMQPQueue{MaxLength: new(uint64(2))}))))
	h.try(amqptable.KindDeclareQueue, record.Encode(declarationOf(h.client, h.stored("3"), expiringAtLeastOnce("later"))))
	for i := range 4 {
		h.try(topology.KindBind, record.Encode(&topology.Binding{Topic: h.stored("kept"), Queue: h.stored(fmt.Sprint(i))}))
	}
	h.try(amqptable.KindChangeBinding, record.Encode(&amqptable.ChangeBinding{Topic: h.stored("later"), Queue: h.stored("1")}))
}

func (h *randomHost) step() {
	r := h.r
	queue := h.stored(fmt.Sprint(r.IntN(4)))
	topic := h.stored("kept")
	size := r.IntN(2 * queuetable.MaxInlineBytes)

	switch r.IntN(16) {
	case 0, 1, 2:
		h.try(queuetable.KindPublish, publishOf(topic, 700*r.Uint64N(2), size))
	case 3:
		messages := delayedBodies(h.stored("later"), "", content.Int(r.Int64N(900)), strings.Repeat("x", size))
		h.try(queuetable.KindTransfer, record.Encode(&queuetable.Transfer{Messages: messages}))
	case 4:
		if data, ok := h.try(queuetable.KindPrepare, publishOf(topic, 0, size)); ok {
			h.prepared = append(h.prepared, stored.ID{Revision: stored.Intact(record.Decode[queuetable.Published](data)).Revision})
		}
	case 5:
		h.try(queuetable.KindFinish, record.Encode(&queuetable.Finish{Topic: topic, Commit: r.IntN(2) == 0, IDs: h.prepared}))
		h.prepared = nil
	case 6, 7:
		if data, ok := h.try(queuetable.KindTake, record.Encode(randomTake(r, queue, topology.DefaultGroup))); ok {
			h.held = append(h.held, receiptsOf(stored.Intact(record.Decode[queuetable.Taken](data)))...)
		}
	case 8, 9:
		h.try(queuetable.KindSettle, record.Encode(&queuetable.Settle{Action: queuetable.Action(r.IntN(4)), Receipts: h.held}))
		h.held = nil
	case 10:
		h.try(queuetable.KindRedrive, record.Encode(&queuetable.Redrive{Queue: queue, Limit: 2, Drop: r.IntN(2) == 0}))
	case 11:
		h.try(queuetable.KindSeek, record.Encode(&queuetable.Seek{Queue: queue, Topic: topic}))
	case 12:
		h.try(queuetable.KindPurge, record.Encode(&queuetable.Purge{Queue: queue}))
	case 13:
		row, _ := h.topology().GetVirtualHost(h.name)
		limits := topology.HostLimits{MaxBytes: new([]int64{noLimit, 40_000, 1 << 30, 1 << 30}[r.IntN(4)])}
		h.try(amqptable.KindSetVirtualHost, record.Encode(&amqptable.SetVirtualHost{Name: h.name, Limits: limits, IfRevision: &row.Revision}))
	case 14:
		h.deleteSomething(queue)
	case 15:
		h.declare()
	}
}

func (h *randomHost) deleteSomething(queue string) {
	switch h.r.IntN(8) {
	case 0, 1:
		h.try(topology.KindDeleteQueue, record.Encode(&topology.Named{Name: queue}))
	case 2:
		h.try(topology.KindDeleteGroup, record.Encode(&topology.Named{Name: queue}))
	case 3:
		h.try(topology.KindDeleteTopic, record.Encode(&topology.Named{Name: h.stored("kept")}))
	case 4, 5, 6:
		h.try(topology.KindDeleteTopic, record.Encode(&topology.Named{Name: h.stored("later")}))
	case 7:
		h.try(amqptable.KindDeleteVirtualHost, record.Encode(&topology.Named{Name: h.name}))
	}
}

func TestHostBytesFollowRandomCommands(t *testing.T) {
	for seed := range uint64(3) {
		b := newTransferBroker(t)
		r := rand.New(rand.NewPCG(seed, 1))
		hosts := []*randomHost{{transferBroker: b, r: r, name: vhost.Default}, {transferBroker: b, r: r, name: "a/b"}}
		for _, host := range hosts {
			host.declare()
		}

		for range 1500 {
			hosts[r.IntN(len(hosts))].step()
			checkHostBytes(t, b.Machine.Machine)

			if r.IntN(4) == 0 {
				b.wait(r.Uint64N(600))
				checkHostBytes(t, b.Machine.Machine)
			}
		}
	}
}

func TestFullHostRejectsWhatAddsBytes(t *testing.T) {
	b := newTransferBroker(t)
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "kept", Spec: topology.TopicSpec{KeepMessages: 9}})
	b.declare("later", delayedFanout())
	b.Apply(queuetable.KindPublish, publishOf("kept", 0, 100))
	b.send(queuetable.KindPublish, 2, 100, 0)
	b.do(queuetable.KindSettle, &queuetable.Settle{Action: queuetable.Reject, Receipts: b.hold("q", 1)})
	b.fill()
	before := b.hostBytes(vhost.Default)
	require.EqualValues(t, 3*len(body(100)), before, "a retained message, a ready one and a dead letter")

	b.requireFull(queuetable.KindPublish, publishOf("t", 0, 1))
	b.requireFull(queuetable.KindPublish, publishOf("t", 1000, 1))
	b.requireFull(queuetable.KindPublish, publishOf("kept", 0, 1))
	b.requireFull(queuetable.KindPrepare, publishOf("t", 0, 1))
	b.requireFull(queuetable.KindTransfer, record.Encode(&queuetable.Transfer{Atomic: true, Messages: plainBodies("", "q", "a")}))
	b.requireFull(queuetable.KindRedrive, record.Encode(&queuetable.Redrive{Queue: "q", Limit: 1, Message: body(101)}))
	b.do(topology.KindBind, &topology.Binding{Topic: "kept", Queue: "r"})
	b.requireFull(queuetable.KindSeek, record.Encode(&queuetable.Seek{Queue: "r", Topic: "kept"}))

	restore := &queuetable.Restore{Queue: "r", List: queuetable.ListQueued, Messages: []queuetable.PastMessage{
		{ID: stored.ID{Revision: 1}, DeadLetter: queuetable.DeadLetter{Message: body(1)}},
	}}
	outcomes, _ := b.do(queuetable.KindRestore, restore)
	require.Equal(t, "missing", queuetable.RestoreOutcomes[outcomes[0]])

	result := b.transfer(plainBodies("", "q", "a"), delayedBodies("later", "", content.Int(500), "b"), plainBodies("all", "", "c"))
	require.Equal(t, []queuetable.Outcome{queuetable.OutcomeHostFull, queuetable.OutcomeHostFull, queuetable.OutcomeUnrouted}, result.Outcomes)
	require.Equal(t, before, b.hostBytes(vhost.Default))

	b.limit("other", topology.HostLimits{})
	b.queue(vhost.Join("other", "q"), topology.AMQPQueue{})
	require.Equal(t, []queuetable.Outcome{queuetable.OutcomeRouted}, b.transfer(plainBodies(vhost.Prefix("other"), "q", "a")).Outcomes)
}

func TestBatchCountsEachGroupTowardItsHost(t *testing.T) {
	b := newTransferBroker(t)
	b.do(topology.KindBind, &topology.Binding{Topic: "t", Queue: "r"})
	b.limitBytes(vhost.Default, int64(5*len(body(10))))

	batch := queuetable.Publish{Topic: "t", Messages: [][]byte{body(10), body(10), body(10)}}
	b.requireFull(queuetable.KindPublish, batch.Encode())
	batch.Messages = batch.Messages[:2]
	b.Apply(queuetable.KindPublish, batch.Encode())
	require.EqualValues(t, 4*len(body(10)), b.hostBytes(vhost.Default))
}

func TestFullHostMovesAndFreesBytes(t *testing.T) {
	b := newTransferBroker(t)
	b.queue("source", deadLetteringTo("r", topology.AMQPQueue{}))
	b.declare("later", delayedFanout())
	b.change(amqptable.ChangeBinding{Topic: "later", Queue: "r"})
	b.transfer(plainBodies("", "source", "dies", "done"), delayedBodies("later", "", content.Int(500), "due"))
	prepared := b.send(queuetable.KindPrepare, 1, 10, 0)
	b.limitBytes(vhost.Default, 1)

	b.do(queuetable.KindFinish, &queuetable.Finish{Topic: "t", Commit: true, IDs: prepared})
	b.do(queuetable.KindSettle, &queuetable.Settle{Action: queuetable.Reject, Receipts: b.hold("q", 1)})
	b.do(queuetable.KindRedrive, &queuetable.Redrive{Queue: "q", Limit: 1})
	b.expect("q", strings.Repeat("x", 10))

	b.do(queuetable.KindSettle, &queuetable.Settle{Action: queuetable.Reject, Receipts: b.hold("source", 1)})
	b.wait(0)
	b.wait(500)
	b.expect("r", "dies", "due")

	// The acknowledgement passes, although the publish in its command does not.
	acks := []queuetable.Settle{{Action: queuetable.Ack, Receipts: b.hold("source", 1)}}
	b.do(queuetable.KindTransfer, &queuetable.Transfer{Settles: acks, Messages: plainBodies("", "source", "rejected")})
	b.expect("source")

	b.do(queuetable.KindPurge, &queuetable.Purge{Queue: "q"})
	b.do(topology.KindDeleteQueue, &topology.Named{Name: "r"})
	require.Zero(t, b.hostBytes(vhost.Default), "the room is free before the cleanup")
}

func TestFullHostLetsBoundedQueuesAndTopicsReplaceMessages(t *testing.T) {
	b := newTransferBroker(t)
	size := uint64(len(body(10)))
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "kept", Spec: topology.TopicSpec{KeepBytes: size}})
	b.do(topology.KindSetQueue, &topology.SetQueue{Name: "ring", Spec: topology.QueueSpec{MaxBytes: size, DropOldest: true}})
	b.do(topology.KindBind, &topology.Binding{Topic: "kept", Queue: "ring"})
	b.Apply(queuetable.KindPublish, publishOf("kept", 0, 10))
	b.fill()

	b.Apply(queuetable.KindPublish, publishOf("kept", 0, 10))
	require.EqualValues(t, 2*size, b.hostBytes(vhost.Default))
}

func TestHostLimitsItsQueues(t *testing.T) {
	b := newTransferBroker(t)
	b.queue("declared", topology.AMQPQueue{})
	b.limit(vhost.Default, topology.HostLimits{MaxQueues: new(int64(3))})
	b.limitBytes(vhost.Default, 1) // keeps the other limit

	const text = "queue limit in vhost '/' (3) is reached"
	b.rejects(topology.KindSetQueue, &topology.SetQueue{Name: "new"}, text)
	b.rejects(amqptable.KindDeclareQueue, declarationOf(b.client, "new", topology.AMQPQueue{}), text)
	b.rejects(queuetable.KindRestoreQueue, &queuetable.RestoreQueue{Name: "new"}, text)

	b.queue("declared", topology.AMQPQueue{})
	b.do(topology.KindSetQueue, &topology.SetQueue{Name: "r", Spec: topology.QueueSpec{TTL: 5}, Change: true})
	b.do(topology.KindDeleteQueue, &topology.Named{Name: "r"})
	b.queue("new", topology.AMQPQueue{})

	b.limit(vhost.Default, topology.HostLimits{MaxQueues: new(int64(noLimit))})
	b.queue("fourth", topology.AMQPQueue{})
}

func TestLimitsNeedTheirClusterVersion(t *testing.T) {
	set := &amqptable.SetVirtualHost{Name: "h"}
	require.Zero(t, stored.Intact(record.Version[amqptable.SetVirtualHost](record.Encode(set))))

	set.Limits.MaxQueues = new(int64)
	require.EqualValues(t, clusterversion.VirtualHostLimits, stored.Intact(record.Version[amqptable.SetVirtualHost](record.Encode(set))))
}

func TestSmallHostDeclaresQueuesAtTheClusterLimit(t *testing.T) {
	const kindCreateQueues command.Kind = 0x50ff
	b := &broker{meter.Open(t, func(reg *state.Registry) {
		register(reg)
		reg.Handle(kindCreateQueues, "create_queues", 1, func(tx *state.Tx, _ *command.Command) ([]byte, error) {
			for i := range share.Ceiling(topology.MaxQueues) { // as REST can
				tx.Put(topology.Queues, fmt.Appendf(nil, "%06d", i), record.Encode(&topology.Queue{}))
			}
			return nil, nil
		})
	}), t}
	b.Apply(state.KindClusterVersion, state.SetClusterVersion(clusterversion.LimitShares-1).Payload)
	b.do(amqptable.KindSetVirtualHost, &amqptable.SetVirtualHost{Name: "small"})
	b.Apply(kindCreateQueues, nil)

	inSmallHost := declarationOf(topology.Client{}, vhost.Join("small", "q"), topology.AMQPQueue{})
	exchangeBroker{b}.rejects(amqptable.KindDeclareQueue, inSmallHost, "queue limit (100000) is reached; delete unused queues")

	b.Upgrade()
	b.do(amqptable.KindDeclareQueue, inSmallHost)
	exchangeBroker{b}.rejects(amqptable.KindDeclareQueue, declarationOf(topology.Client{}, "q", topology.AMQPQueue{}), "virtual host / has 112,500 of 100,000")
}
