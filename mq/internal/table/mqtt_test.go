package table

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/replay"
)

// mqttState applies the commands of one MQTT listener, and keeps them for a replay.
type mqttState struct {
	script
	t       *testing.T
	machine *state.Machine
	lease   uint64
	limits  mqtttable.Limits
	shares  mqtttable.Shares
	devices uint64
	mark    mqtttable.Mark
}

// mqttDevice is one connection.
type mqttDevice struct {
	id                  string
	connection, backlog uint64
}

func newMQTTState(t *testing.T, limits mqtttable.Limits) *mqttState {
	reg := state.NewRegistry()
	register(reg)
	reg.Handle(kindFillSessions, "fill_sessions", clusterversion.MQTT, fillSessions)
	reg.Unaudited("only for tests", kindFillSessions)
	machine, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state"), Registry: reg, Mode: state.Logged})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, machine.Close()) })

	s := &mqttState{script: script{wall: 1_800_000_000_000}, t: t, machine: machine, limits: limits}
	s.apply(state.KindClusterVersion, state.SetClusterVersion(clusterversion.MQTT).Payload)
	s.restart()
	return s
}

func (s *mqttState) apply(kind command.Kind, payload []byte) state.Result {
	s.addBytes(kind, payload)
	results, err := s.machine.ApplyEntry(uint64(len(s.cmds)), 1, command.AppendBatch(nil, s.cmds[len(s.cmds)-1:]))
	require.NoError(s.t, err)
	return results[0]
}

func (s *mqttState) upgrade() {
	s.apply(state.KindClusterVersion, state.SetClusterVersion(clusterversion.MQTTOrder).Payload)
	s.mark.Source = 1
}

// restart gives the listener a new lease, which ends the previous one.
func (s *mqttState) restart() {
	result := s.apply(amqptable.KindOpenListener, record.Encode(&amqptable.OpenListener{Node: "n1", TTL: 30_000, Protocol: "mqtt"}))
	s.lease = stored.Intact(record.Decode[topology.Client](result.Data)).Lease
}

// batch applies all operations, in as many commands as they need.
func (s *mqttState) batch(ops ...mqtttable.Op) (all mqtttable.Results) {
	for len(all) < len(ops) {
		rest := ops[len(all):]
		result := s.apply(mqtttable.KindBatch, record.Encode(&mqtttable.Batch{Lease: s.lease, Limits: s.limits, Shares: s.shares, Mark: s.mark, Ops: rest[:min(len(rest), mqtttable.MaxOps)]}))
		require.NoError(s.t, result.Err)
		all = append(all, stored.Intact(record.Decode[mqtttable.Results](result.Data))...)
	}
	return all
}

func (s *mqttState) do(d mqttDevice, op mqtttable.Op) mqtttable.Result {
	op.Connection, op.Backlog = d.connection, d.backlog
	return s.batch(op)[0]
}

func (s *mqttState) connectOp(id string, expiry uint32, receiveMaximum uint64) mqtttable.Op {
	s.devices++
	return mqtttable.Op{Connection: s.devices, Connect: &mqtttable.Connect{ClientID: id, Login: mqtttable.Login{Expiry: expiry}, After: 1 << 62, ReceiveMaximum: receiveMaximum}}
}

func (s *mqttState) connect(id string, receiveMaximum uint64, filters ...string) mqttDevice {
	op := s.connectOp(id, mqtttable.Forever, receiveMaximum)
	d := mqttDevice{id, op.Connection, s.batch(op)[0].Backlog}
	for _, filter := range filters {
		s.do(d, subscribeOp(filter, 1))
	}
	return d
}

func (s *mqttState) disconnect(d mqttDevice) {
	s.do(d, mqtttable.Op{Disconnect: &mqtttable.Disconnect{ClientID: d.id, Expiry: mqtttable.Forever}})
}

func subscribeOp(filter string, qos uint8) mqtttable.Op {
	return mqtttable.Op{Changes: []mqtttable.Change{{Filter: filter, Subscription: &mqtttable.Subscription{QoS: qos}, FeedNew: !strings.HasPrefix(filter, "$")}}}
}

func publication(topic, payload string, qos uint8) mqtttable.Publication {
	return mqtttable.Publication{Message: record.Encode(&mqtttable.Message{Topic: topic, Payload: []byte(payload)}), QoS: qos}
}

func publishOp(topic, payload string) mqtttable.Op {
	return mqtttable.Op{Publish: &mqtttable.Publish{Publication: publication(topic, payload, 1)}}
}

// maintain does the leader's work, and discards the wills that are due.
func (s *mqttState) maintain() {
	for {
		view := s.machine.View()
		due, _ := mqtttable.NextDue(view)
		wills := stored.Intact(mqtttable.ReadDueWills(view, s.wall, nil /* leftOut */))
		view.Release()
		if due > s.wall && len(wills) == 0 {
			return
		}

		s.apply(mqtttable.KindMaintain, record.Encode(&s.limits))
		for _, will := range wills {
			s.batch(mqtttable.Op{DiscardWill: will.Key})
		}
	}
}

// read returns a backlog with the sequences and the payloads of its entries.
func (s *mqttState) read(backlog uint64) (b mqtttable.Backlog, sequences []uint64, payloads []string) {
	view := s.machine.View()
	defer view.Release()

	b = stored.Intact(mqtttable.ReadBacklog(view, backlog))
	require.NoError(s.t, mqtttable.ScanEntries(view, backlog, 0, b.Next, func(sequence uint64, e *mqtttable.Entry) bool {
		var m mqtttable.Message
		if !e.Received {
			m = stored.Intact(e.Read(view))
		}
		sequences, payloads = append(sequences, sequence), append(payloads, strings.TrimSpace(string(m.Payload)))
		return true
	}))
	return b, sequences, payloads
}

func (s *mqttState) payloads(d mqttDevice) []string {
	_, _, payloads := s.read(d.backlog)
	return payloads
}

// requireConsistent counts the rows again. Nothing may be left for the leader.
func (s *mqttState) requireConsistent() {
	view := s.machine.View()
	defer view.Release()
	count := func(t state.TableID) uint64 { return uint64(statetable.Count(view, t, nil, nil)) }
	got := stored.Intact(mqtttable.ReadTotals(view))
	want := mqtttable.Totals{
		Number: got.Number, Dropped: got.Dropped, DroppedAt: got.DroppedAt, DroppedFrom: got.DroppedFrom, Messages: count(mqtttable.Entries),
		Sessions: count(mqtttable.Backlogs) - count(mqtttable.Groups), Connected: count(mqtttable.Online),
		Subscriptions: count(mqtttable.Subscriptions), Retained: count(mqtttable.Retained),
	}

	bodies := map[uint64]bool{}
	require.NoError(s.t, statetable.Scan(view, mqtttable.Backlogs, nil, nil, func(key []byte, b mqtttable.Backlog) bool {
		counted := b
		counted.Messages, counted.Bytes, counted.Open, counted.OpenBytes, counted.Borrowed = 0, 0, 0, 0, nil
		counted.Declined = 0
		counted.Gaps = uint64(statetable.Count(view, mqtttable.Gaps, key, stored.PrefixEnd(key)))
		position := uint64(0)
		counted.Feeds = uint64(statetable.Count(view, mqtttable.Feeds, key, stored.PrefixEnd(key)))
		require.NoError(s.t, mqtttable.ScanEntries(view, binary.BigEndian.Uint64(key), 0, 1<<62, func(sequence uint64, e *mqtttable.Entry) bool {
			counted.Messages, counted.Bytes = counted.Messages+1, counted.Bytes+e.Size
			if sequence < b.Opened {
				counted.Open, counted.OpenBytes = counted.Open+1, counted.OpenBytes+e.Size
			} else {
				require.GreaterOrEqual(s.t, sequence, b.Head)
			}
			if s.mark.Source != 0 && sequence >= b.Opened {
				require.False(s.t, e.IsExpired(view, s.wall-100), "%s keeps an expired entry", b.Name)
			}
			if e.Position != 0 {
				require.GreaterOrEqual(s.t, e.Position, position)
				position = e.Position
			}
			if len(e.DeclinedBy) > 0 {
				counted.Declined++
			}
			if e.Loan != nil {
				counted.Borrowed = append(counted.Borrowed, sequence)
			}
			if e.Body == 0 || !bodies[e.Body] {
				want.Bytes += e.Size
			}
			want.Bytes, bodies[e.Body] = want.Bytes+64, true
			return true
		}))
		require.Equal(s.t, counted, b)
		require.True(s.t, b.Open == b.Messages || b.Open >= b.Window, "%s has room for a waiting entry", b.Name)
		want.Backlogs += min(b.Messages, 1)
		return true
	}))
	require.Equal(s.t, want, got)

	require.NoError(s.t, statetable.Scan(view, mqtttable.Retained, nil, nil, func(_ []byte, m mqtttable.RetainedMessage) bool {
		bodies[m.Body] = true
		return true
	}))
	delete(bodies, 0)
	require.EqualValues(s.t, len(bodies), count(mqtttable.Bodies))
	require.EqualValues(s.t, len(bodies), count(mqtttable.Refs))

	countMeta := func(prefix string) int {
		return statetable.Count(view, mqtttable.Meta, []byte(prefix), stored.PrefixEnd([]byte(prefix)))
	}
	require.LessOrEqual(s.t, countMeta("fanout/"), int(count(mqtttable.Fanouts)))
	require.LessOrEqual(s.t, countMeta("will/"), int(count(mqtttable.Wills)))
	require.LessOrEqual(s.t, countMeta("cleared/"), countMeta("will/"))
	require.LessOrEqual(s.t, countMeta("successor/"), countMeta("will/"))
	require.Equal(s.t, countMeta("will-hash/"), countMeta("will/"))
}

// randomStep applies one operation of a random client, whose connection may be stale.
func (s *mqttState) randomStep(r *rand.Rand, devices []mqttDevice) {
	d := &devices[r.IntN(len(devices))]
	pick := func(texts ...string) string { return texts[r.IntN(len(texts))] }
	filter, topic := pick("a/#", "a/+", "a/1", "#", "$share/g/a/#", "$share/h/+/1"), pick("a", "a/1", "a/2", "b/1")
	p := publication(topic, pick("", "short", strings.Repeat("long", 100)), uint8(r.IntN(3)))
	p.Retain, p.Expiry = r.IntN(3) == 0, uint32(r.IntN(2)*5)
	b, sequences, _ := s.read(d.backlog)

	switch n := r.IntN(100); {
	case n < 12:
		op := s.connectOp(d.id, []uint32{0, 3, mqtttable.Forever}[r.IntN(3)], 1+r.Uint64N(3))
		op.Connect.CleanStart, op.Connect.Owner, op.Connect.Will = r.IntN(5) == 0, pick("", "ann"), &mqtttable.Will{Publication: p, Delay: uint32(r.IntN(2) * 4)}
		d.connection, d.backlog = op.Connection, s.batch(op)[0].Backlog
	case n < 17:
		unsent := b.Opened - min(b.Opened, r.Uint64N(3))
		s.do(*d, mqtttable.Op{Disconnect: &mqtttable.Disconnect{ClientID: d.id, KeepWill: r.IntN(2) == 0, Expiry: uint32(r.IntN(3) * 3), Unsent: unsent}})
	case n < 32:
		s.do(*d, subscribeOp(filter, uint8(r.IntN(3))))
	case n < 35:
		s.do(*d, mqtttable.Op{Changes: []mqtttable.Change{{Filter: filter}}})
	case n < 72:
		s.do(*d, mqtttable.Op{Publish: &mqtttable.Publish{Publication: p, PacketID: uint16(p.QoS/2) * uint16(1+r.IntN(9))}})
	case n < 78:
		s.do(*d, mqtttable.Op{Ack: &mqtttable.Ack{Declined: b.Borrowed}})
	case n < 94:
		split := r.IntN(len(sequences) + 1)
		s.do(*d, mqtttable.Op{Ack: &mqtttable.Ack{Done: sequences[:split], Received: sequences[split:min(split+1, len(sequences))]}})
		s.do(*d, mqtttable.Op{Release: uint16(1 + r.IntN(2))})
	case n < 96:
		s.apply(mqtttable.KindRemove, record.Encode(&mqtttable.Remove{What: mqtttable.Removal(r.IntN(4)), ClientID: d.id, Name: pick(filter, topic)}))
	case n < 97:
		s.restart()
	default:
		s.wall += 2000
	}
}

func TestMQTTStateStaysConsistent(t *testing.T) {
	for seed := range uint64(3) {
		s, r := newMQTTState(t, mqtttable.Limits{Messages: 8, Bytes: 2000, TotalBytes: 3000}), rand.New(rand.NewPCG(seed, 2))
		devices := []mqttDevice{{id: "a"}, {id: "b"}, {id: "c"}, {id: "d"}}
		for step := range 700 {
			if step == 200 {
				s.upgrade()
			}
			s.randomStep(r, devices)
			s.maintain()
			s.requireConsistent()
		}

		// Nothing is left of deleted sessions and retained messages.
		for _, name := range []string{"a", "b", "c", "d", "a/1", "a/2", "b/1"} {
			s.apply(mqtttable.KindRemove, record.Encode(&mqtttable.Remove{What: mqtttable.RemoveSession, ClientID: name}))
			s.apply(mqtttable.KindRemove, record.Encode(&mqtttable.Remove{What: mqtttable.RemoveRetained, Name: name}))
		}
		s.maintain()
		for _, table := range stored.Intact(s.machine.Contents(t.Context())) {
			if strings.HasPrefix(table.Name, "mqtt_") && table.Name != "mqtt_meta" {
				require.Zero(t, table.Rows, table.Name)
			}
		}
		if seed == 0 {
			replay.Check(t, register, s.cmds)
		}
	}
}

func TestMQTTBacklogDropsItsOldestUnsentMessage(t *testing.T) {
	s := newMQTTState(t, mqtttable.Limits{Messages: 4, Bytes: 1 << 20, TotalBytes: 1 << 20})
	stalled, absent, sender := s.connect("stalled", 1, "t"), s.connect("absent", 1, "t"), s.connect("sender", 1)
	s.disconnect(absent)
	for i := range 7 {
		require.Equal(t, mqtttable.OK, s.do(sender, publishOp("t", fmt.Sprint(i))).Outcome)
	}

	require.Equal(t, []string{"0", "1", "5", "6"}, s.payloads(stalled), "the open ones stay")
	require.Equal(t, []string{"3", "4", "5", "6"}, s.payloads(absent))
	b, _, _ := s.read(absent.backlog)
	require.EqualValues(t, 3, b.Dropped)
}

func TestMQTTTotalLimitSparesSmallBacklogs(t *testing.T) {
	s := newMQTTState(t, mqtttable.Limits{Messages: 1000, Bytes: 1 << 20, TotalBytes: 10_000})
	large, small, sender := s.connect("large", 1, "large"), s.connect("small", 1, "small"), s.connect("sender", 1)
	s.disconnect(large)
	s.disconnect(small)
	for i := range 50 {
		s.do(sender, publishOp("large", fmt.Sprintf("%1000d", i)))
	}
	for i := range 3 {
		s.do(sender, publishOp("small", fmt.Sprintf("%1000d", i)))
	}

	require.Equal(t, strings.Fields("40 41 42 43 44 45 46 47 48 49"), s.payloads(large))
	require.Equal(t, []string{"0", "1", "2"}, s.payloads(small))
}

// connectFleet connects devices with one subscription, and returns the first.
func (s *mqttState) connectFleet(count int, filter string) mqttDevice {
	var connects, subscribes []mqtttable.Op
	for i := range count {
		connects = append(connects, s.connectOp(fmt.Sprint(i), mqtttable.Forever, 1))
	}
	for i, result := range s.batch(connects...) {
		op := subscribeOp(filter, 1)
		op.Connection, op.Backlog = connects[i].Connection, result.Backlog
		subscribes = append(subscribes, op)
	}
	s.batch(subscribes...)
	return mqttDevice{backlog: subscribes[0].Backlog}
}

func TestMQTTLargeFanOutKeepsTheOrder(t *testing.T) {
	s := newMQTTState(t, mqtttable.Limits{Messages: 10, Bytes: 1 << 20, TotalBytes: 1 << 30})
	first := s.connectFleet(3500, "all")
	last, sender := s.connect("last", 1, "all", "one"), s.connect("sender", 1)

	require.Equal(t, mqtttable.OK, s.do(sender, publishOp("all", fmt.Sprintf("%1000s", "first"))).Outcome)
	require.Equal(t, mqtttable.OK, s.do(sender, publishOp("one", "second")).Outcome)
	require.Equal(t, mqtttable.Later, s.do(sender, publishOp("all", "third")).Outcome)
	require.Empty(t, s.payloads(last), "no command writes to all")

	s.maintain()
	s.requireConsistent()
	require.Equal(t, []string{"first", "second"}, s.payloads(last))
	require.Equal(t, []string{"first"}, s.payloads(first))
}

func TestMQTTDelayedConnectDoesNotReplaceALaterOne(t *testing.T) {
	s := newMQTTState(t, mqtttable.Limits{})
	late := s.connectOp("meter", 0, 1)
	_, late.Connect.After = s.machine.Written()
	current := s.connect("meter", 1)

	require.Equal(t, mqtttable.Later, s.batch(late)[0].Outcome)
	require.Equal(t, mqtttable.OK, s.do(current, publishOp("t", "still here")).Outcome)
	s.connect("meter", 1)
	require.Equal(t, mqtttable.Stale, s.do(current, publishOp("t", "replaced")).Outcome)
}

// mqttSamples begins with a restart of the samples' listener, whose lease has the revision of that command.
func mqttSamples() []formats.Command {
	const lease = 1<<62 | 86<<10
	limits := mqtttable.Limits{Messages: 100, Bytes: 200_000, TotalBytes: 300_000}
	batch := func(ops ...mqtttable.Op) formats.Command {
		return formats.Command{Kind: mqtttable.KindBatch, Payload: record.Encode(&mqtttable.Batch{Lease: lease, Limits: limits, Ops: ops})}
	}
	by := func(connection, backlog uint64, op mqtttable.Op) mqtttable.Op {
		op.Connection, op.Backlog = connection, backlog
		return op
	}
	large := mqtttable.Publication{
		Message: record.Encode(&mqtttable.Message{Topic: "late/a", Properties: []byte{1, 1}, Payload: make([]byte, 260)}), QoS: 2, Retain: true, Expiry: 900,
	}
	imported := []mqtttable.Item{
		{ClientID: "old", Session: &mqtttable.ImportedSession{Owner: "bob", Subscriptions: subscribeOp("old/#", 2).Changes}},
		{ClientID: "old", Received: 40_000},
		{ClientID: "old", Queued: new(publication("old/a", "queued", 1)), Source: 5},
		{ClientID: "old", Queued: new(publication("old/c", "held", 2)), Unreleased: 6},
		{Retained: new(publication("old/b", "retained", 1))},
	}

	return slices.Concat([]formats.Command{
		{Kind: amqptable.KindOpenListener, Payload: record.Encode(&amqptable.OpenListener{Node: "n1", TTL: 30_000, Protocol: "mqtt"})},
		{Kind: mqtttable.KindSkip, Payload: record.Encode(&mqtttable.Skip{Stream: "$MQTT_out"})},
		{Kind: mqtttable.KindImport, Payload: record.Encode(&mqtttable.Import{To: mqtttable.Position{Step: 1, Record: 2, Message: 3}, Items: imported, Open: true, Problem: "none"})},
		batch(by(1, 0, mqtttable.Op{Connect: &mqtttable.Connect{
			ClientID: "meter", CleanStart: true, AnyOwner: true, After: 7, ReceiveMaximum: 3,
			Login: mqtttable.Login{Owner: "ann", Node: "n1", Address: "10.0.0.7:4000", Version: 5, Expiry: 600},
			Will:  &mqtttable.Will{Publication: publication("status", "gone", 1), Delay: 9, Owner: owner.Owner{User: "ann", Created: 7}},
		}})),
		batch(by(1, 2, mqtttable.Op{Changes: []mqtttable.Change{
			{Filter: "#", Subscription: &mqtttable.Subscription{QoS: 2, RetainAsPublished: true, ID: 8}, FeedNew: true, FeedExisting: true},
			{Filter: "old/+", Subscription: &mqtttable.Subscription{QoS: 1, NoLocal: true}, FeedNew: true},
			{Filter: "$share/g/late/#", Subscription: &mqtttable.Subscription{QoS: 1}},
		}})),
		batch(by(1, 2, mqtttable.Op{Publish: &mqtttable.Publish{
			Publication: large, PacketID: 11, Topic: "late", Head: stored.EncodeMessage(&stored.Message{Key: "a"}), Mode: mqtttable.Patient,
		}})),
		batch(by(1, 2, mqtttable.Op{Ack: &mqtttable.Ack{Done: []uint64{0}, Received: []uint64{2}}}), by(1, 2, mqtttable.Op{Release: 11})),
		batch(by(1, 2, mqtttable.Op{Disconnect: &mqtttable.Disconnect{ClientID: "meter", KeepWill: true, Expiry: 1, Unsent: 3}})),
		{Kind: mqtttable.KindMaintain, Payload: record.Encode(&limits)},
		batch(mqtttable.Op{DiscardWill: mqtttable.WillKey("meter", 3)}),
		{Kind: mqtttable.KindRemove, Payload: record.Encode(&mqtttable.Remove{What: mqtttable.RemoveSubscription, ClientID: "old", Name: "old/#"})},
	})
}
