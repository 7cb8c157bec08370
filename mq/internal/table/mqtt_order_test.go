package table

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
	"nekoq/services/testkit/formats"
)

func stateOp(topic, payload string, qos uint8) mqtttable.Op {
	p := mqtttable.Publish{Publication: publication(topic, payload, qos)}
	p.Retain = true
	return mqtttable.Op{Publish: &p}
}

// scanRetained returns the topics that match a filter, and the number of rows that were read for them.
func (s *mqttState) scanRetained(filter string) (topics []string, rows int) {
	view := s.machine.View()
	defer view.Release()

	scan := mqtttable.RetainedScan{Filter: filter}
	rows = stored.Intact(scan.Next(view, mqtttable.MaxScanned, s.wall, func(topic string, _ *mqtttable.RetainedMessage) bool {
		topics = append(topics, topic)
		return true
	}))
	return topics, rows
}

func TestMQTTFilterSkipsTheOtherDevices(t *testing.T) {
	s := newMQTTState(t, mqtttable.Limits{})
	s.upgrade()
	var others []mqtttable.Op
	for i := range 2 * mqtttable.MaxScanned {
		others = append(others, stateOp(fmt.Sprintf("site/%d/%04d/state", i%2, i), "on", 0))
	}
	s.batch(others...)
	s.do(s.connect("sender", 1), stateOp("site/1/4001/cmd", "reboot", 1))

	topics, rows := s.scanRetained("site/+/4001/cmd")
	require.Equal(t, []string{"site/1/4001/cmd"}, topics)
	require.Less(t, rows, 50)
	require.Equal(t, []string{"reboot"}, s.payloads(s.connect("device", 1, "site/+/4001/cmd")), "one command finds it")
}

func TestMQTTNothingRetainedPassesALargeFanOut(t *testing.T) {
	s := newMQTTState(t, mqtttable.Limits{})
	s.upgrade()
	s.connectFleet(5500, "all")
	viewer := s.connect("viewer", 10, "door")
	sender := s.connect("sender", 1)

	s.do(sender, publishOp("all", "to the fleet"))
	s.do(sender, stateOp("door", "open", 1))
	s.do(sender, stateOp("door", "closed", 1))
	s.do(viewer, subscribeOp("door/#", 1))
	require.Equal(t, mqtttable.Later, s.do(sender, stateOp("door", "locked", 0)).Outcome)

	s.maintain()
	for _, earlier := range []mqtttable.Op{publishOp("all", "unretained"), stateOp("all", "", 1)} {
		s.do(sender, earlier)
		require.Equal(t, mqtttable.Later, s.do(sender, stateOp("all", "newer", 0)).Outcome)
		s.maintain()
	}

	require.Equal(t, []string{"open", "closed", "closed"}, s.payloads(viewer))
	require.Equal(t, mqtttable.OK, s.do(sender, stateOp("door", "locked", 0)).Outcome)
	s.requireConsistent()
}

func TestMQTTMessageThatAllMembersDeclineIsDropped(t *testing.T) {
	s := newMQTTState(t, mqtttable.Limits{})
	s.upgrade()
	members := []mqttDevice{s.connect("a", 1, "$share/g/t"), s.connect("b", 1, "$share/g/t")}
	s.do(members[0], publishOp("t", "unreadable"))

	for _, member := range members {
		_, sequences, payloads := s.read(member.backlog)
		require.Equal(t, []string{"unreadable"}, payloads)
		s.do(member, mqtttable.Op{Ack: &mqtttable.Ack{Declined: sequences}})
	}

	view := s.machine.View()
	defer view.Release()
	require.Zero(t, stored.Intact(mqtttable.ReadTotals(view)).Messages)
	require.EqualValues(t, 1, stored.Intact(mqtttable.ReadGroup(view, "$share/g/t")).Dropped)
}

func partialOp(filter string) mqtttable.Op {
	op := subscribeOp(filter, 1)
	op.Changes[0].Subscription.Coverage = mqtttable.Partial
	return op
}

func TestMQTTGroupLimitsItsPartialMembers(t *testing.T) {
	const filter = "$share/g/#"
	s := newMQTTState(t, mqtttable.Limits{})
	s.upgrade()
	var member mqttDevice
	for i := range mqtttable.MaxPartialMembers {
		member = s.connect(fmt.Sprint(i), 1)
		require.Equal(t, mqtttable.OK, s.do(member, partialOp(filter)).Changes[0])
	}

	late := s.connect("late", 1)
	require.Equal(t, mqtttable.GroupFull, s.do(late, partialOp(filter)).Changes[0])
	require.Equal(t, mqtttable.Existed, s.do(member, partialOp(filter)).Changes[0])
	require.Equal(t, mqtttable.OK, s.do(s.connect("whole", 1), subscribeOp(filter, 1)).Changes[0])

	s.do(member, mqtttable.Op{Changes: []mqtttable.Change{{Filter: filter}}})
	require.Equal(t, mqtttable.OK, s.do(late, partialOp(filter)).Changes[0])
}

func TestMQTTPacketIDFromBeforeTheUpgradeIsJudgedByDUP(t *testing.T) {
	s := newMQTTState(t, mqtttable.Limits{})
	meter := s.connect("meter", 1)
	reading := mqtttable.Op{Publish: &mqtttable.Publish{Publication: publication("t", "17", 2), PacketID: 1}}
	s.do(meter, reading)

	s.upgrade()
	require.Equal(t, mqtttable.Existed, s.do(meter, reading).Outcome)
	reading.Publish.IsFirstAttempt = true
	require.Equal(t, mqtttable.OK, s.do(meter, reading).Outcome)
}

func TestMQTTWillFromBeforeTheUpgradeLeavesAClearedTopic(t *testing.T) {
	s := newMQTTState(t, mqtttable.Limits{})
	will := stateOp("status", "offline", 1)
	connect := s.connectOp("old", 0, 1)
	connect.Connect.Will = &mqtttable.Will{Publication: will.Publish.Publication}
	old := mqttDevice{"old", connect.Connection, s.batch(connect)[0].Backlog}
	s.upgrade()
	s.maintain()

	s.do(s.connect("new", 1), stateOp("status", "", 1))
	s.do(old, mqtttable.Op{Disconnect: &mqtttable.Disconnect{ClientID: old.id, KeepWill: true, LastSeen: &mqtttable.LastSeen{}}})
	will.Publish.Will = mqtttable.WillKey(old.id, old.backlog+1)
	require.Equal(t, mqtttable.Outdated, s.batch(will)[0].Outcome)
}

func TestMQTTUpgradeDeletesImportedCertificates(t *testing.T) {
	const births = "$sparkplug/certificates/spBv1.0/plant/NBIRTH/"
	s := newMQTTState(t, mqtttable.Limits{})
	items := []mqtttable.Item{{Retained: new(publication("status", "on", 0))}}
	for i := range 1500 {
		items = append(items, mqtttable.Item{Retained: new(publication(fmt.Sprint(births, i), "metrics", 0))})
	}
	s.apply(mqtttable.KindImport, record.Encode(&mqtttable.Import{To: mqtttable.Position{Step: 1}, Items: items, Open: true}))

	s.upgrade()
	s.batch(stateOp(births+"own", "metrics", 0))
	s.maintain()
	topics, _ := s.scanRetained("")
	require.Equal(t, []string{births + "own", "status"}, topics)
}

// mqttOrderSamples begins with a restart of the listener, whose lease has the revision of that command.
func mqttOrderSamples() []formats.Command {
	const lease = 1<<62 | 123<<10
	const viewer, member = 7, 9 // the numbers of their backlogs, and of their connections
	batch := func(backlog uint64, ops ...mqtttable.Op) formats.Command {
		for i := range ops {
			ops[i].Connection = backlog
			ops[i].Backlog = backlog
		}
		payload := mqtttable.Batch{Lease: lease, Ops: ops, Mark: mqtttable.Mark{Source: 3, Number: 4}}
		return formats.Command{Kind: mqtttable.KindBatch, Payload: record.Encode(&payload)}
	}
	connect := func(id string) mqtttable.Op {
		will := &mqtttable.Will{Publication: stateOp("door/1", "gone", 1).Publish.Publication}
		return mqtttable.Op{Connect: &mqtttable.Connect{ClientID: id, After: 1 << 20, ReceiveMaximum: 1, Will: will, Token: "t1"}}
	}

	expiring := stateOp("door/1", "open", 2)
	expiring.Publish.Expiry = 900
	expiring.Publish.PacketID = 5
	expiring.Publish.IsFirstAttempt = true
	fromNATS := mqtttable.Op{Publish: &mqtttable.Publish{Publication: publication("jobs", "passed on", 0), Group: "$share/g/jobs"}}
	abandoned := mqtttable.Abandoned{Lifetime: 1000, ClientIDs: []string{"old"}}

	return []formats.Command{
		{Kind: amqptable.KindOpenListener, Payload: record.Encode(&amqptable.OpenListener{Node: "n1", TTL: 30_000, Protocol: "mqtt"})},
		batch(viewer, connect("viewer")),
		batch(member, connect("member"), expiring, stateOp("door/2", "open", 1), stateOp("door/3", "open", 1)),
		batch(member, subscribeOp("$share/g/jobs", 1), fromNATS),
		batch(viewer, partialOp("door/+"), partialOp("$share/g/jobs")),
		batch(member, mqtttable.Op{Ack: &mqtttable.Ack{Declined: []uint64{0}, Heard: 12}}),
		batch(viewer, mqtttable.Op{Disconnect: &mqtttable.Disconnect{
			ClientID: "viewer", KeepWill: true, Expiry: 600, LastSeen: &mqtttable.LastSeen{Position: 8, ClosedAt: 2, Heard: 7},
		}}),
		{Kind: mqtttable.KindMaintain, Payload: record.Encode(&mqtttable.Maintain{Abandoned: abandoned})},
	}
}
