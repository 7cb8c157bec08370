package table

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/replay"
)

const (
	suspectsAckWait = 1000
	untilLapse      = suspectsAckWait + 2*leasetable.Slack
)

// suspects is a queue of one-letter messages. A capital letter kills the consumer that handles it.
type suspects struct {
	*leasedQueue
	letters string
}

// letter is a delivery of one of them.
type letter struct {
	queuetable.Receipt
	name    string
	attempt uint64
}

func newSuspects(t *testing.T, version uint32, orderBy string, maxDeliveries uint64, letters string) *suspects {
	q := newLeasedQueue(t, topology.TopicSpec{OrderBy: orderBy}, topology.QueueSpec{HeldFor: suspectsAckWait, MaxDeliveries: maxDeliveries})
	q.apply(state.KindClusterVersion, state.SetClusterVersion(version).Payload)

	p := queuetable.Publish{Topic: "t"}
	for _, name := range letters {
		p.Messages = append(p.Messages, stored.EncodeMessage(&stored.Message{Key: "k", Data: []byte{byte(name)}}))
	}
	q.apply(queuetable.KindPublish, p.Encode())
	return &suspects{q, letters}
}

func (q *suspects) lettersOf(taken queuetable.Taken) (letters []letter) {
	for _, s := range taken.Slots {
		receipt := queuetable.Receipt{Group: taken.Group, ID: s.ID, Token: taken.Token}
		letters = append(letters, letter{receipt, q.letters[s.ID.Place : s.ID.Place+1], s.Attempt})
	}
	return letters
}

func (q *suspects) takeFor(w queuetable.Worker) []letter {
	w.MaxBytes = large
	take := queuetable.Take{Queue: "q", Workers: []queuetable.Worker{w}}
	return q.lettersOf(stored.Intact(record.Decode[queuetable.Taken](q.apply(queuetable.KindTake, record.Encode(&take)))))
}

func (q *suspects) take(member string, limit uint64) []letter {
	return q.takeFor(queuetable.Worker{Name: member, MaxMessages: limit})
}

func (q *suspects) settle(action queuetable.Action, reason string, letters ...letter) {
	p := queuetable.Settle{Action: action, Reason: reason}
	for _, l := range letters {
		p.Receipts = append(p.Receipts, l.Receipt)
	}
	q.apply(queuetable.KindSettle, record.Encode(&p))
}

func (q *suspects) wait(ms uint64) {
	q.Now += ms
	for ; ms > 0; ms -= min(ms, leasetable.MaxStep) {
		q.apply(leasetable.KindStep, leasetable.EncodeStep(q.log.step, min(ms, leasetable.MaxStep)))
		q.log.step++
	}
}

func (q *suspects) dead() (names string) {
	for _, encoded := range q.deadLetters(topology.DefaultGroup) {
		names += string(encoded[len(encoded)-1:])
	}
	return names
}

func namesOf(letters []letter) (names string) {
	for _, l := range letters {
		names += l.name
	}
	return names
}

// protocol is a way to receive messages, and to lose them.
type protocol struct {
	take func(limit uint64) []letter
	die  func(held []letter)
}

func (q *suspects) protocols() map[string]protocol {
	node := q.open("node")
	poll := func(limit uint64) []letter { return q.take("app", limit) }
	push := func(limit uint64) []letter {
		receivers := []queuetable.Receiver{{Name: "app", MaxMessages: limit, MaxBytes: large}}
		return q.lettersOf(q.deliver(amqptable.Deliver{Client: node, Receivers: receivers}).Taken)
	}
	disconnect := func(held []letter) { q.settle(queuetable.Retry, queuetable.ReasonDisconnected, held...) }

	return map[string]protocol{
		"timeout":           {poll, func([]letter) { q.wait(untilLapse) }},
		"disconnect":        {poll, disconnect},
		"leased disconnect": {push, disconnect},
		"lost node":         {push, func([]letter) { node = q.open("node") }},
	}
}

// consume prefetches with several requests. A killer takes even the acknowledgements of its neighbours with it.
func (q *suspects) consume(p protocol) (handled string, mostAttempts uint64) {
	for range 100 {
		held := slices.Concat(p.take(1), p.take(2), p.take(2))
		for _, l := range held {
			mostAttempts = max(mostAttempts, l.attempt)
		}

		if names := namesOf(held); names != strings.ToLower(names) {
			p.die(held)
		} else {
			handled += names
			q.settle(queuetable.Ack, "", held...)
		}
		if len(handled)+len(q.dead()) == len(q.letters) {
			break
		}
	}
	return handled, mostAttempts
}

func TestOnlyTheMessageThatKillsItsConsumerIsDeadLettered(t *testing.T) {
	for _, name := range []string{"timeout", "disconnect", "leased disconnect", "lost node"} {
		for _, orderBy := range []string{"", "key"} {
			for _, limit := range []uint64{2, 4} {
				t.Run(fmt.Sprint(name, "/", orderBy, "/", limit), func(t *testing.T) {
					q := newSuspects(t, clusterversion.PrefetchedMessages, orderBy, limit, "AbcdeFgHIjklm")
					handled, mostAttempts := q.consume(q.protocols()[name])

					require.Equal(t, "AFHI", q.dead())
					require.Equal(t, "bcdegjklm", handled)
					require.Equal(t, limit, mostAttempts)
				})
			}
		}
	}
}

// isolationSamples let two messages time out together. The next take isolates the first.
func isolationSamples() []formats.Command {
	workers := []queuetable.Worker{{Name: "app", MaxMessages: 2, MaxBytes: large, HeldFor: 1}}
	take := formats.Command{Kind: queuetable.KindTake, Payload: record.Encode(&queuetable.Take{Queue: "suspects", Workers: workers})}
	publish := queuetable.Publish{Topic: "suspects", Messages: [][]byte{body(1), body(1)}}
	return []formats.Command{
		{Kind: topology.KindSetTopic, Payload: record.Encode(&topology.SetTopic{Name: "suspects"})},
		{Kind: topology.KindSetQueue, Payload: record.Encode(&topology.SetQueue{Name: "suspects", Spec: topology.QueueSpec{MaxDeliveries: 2}})},
		{Kind: topology.KindBind, Payload: record.Encode(&topology.Binding{Topic: "suspects", Queue: "suspects"})},
		{Kind: queuetable.KindPublish, Payload: publish.Encode()},
		take,
		take,
	}
}

func TestReplayOfIsolation(t *testing.T) {
	q := newSuspects(t, clusterversion.PrefetchedMessages, "key", 2, "AbcDe")
	q.consume(q.protocols()["timeout"])
	require.Equal(t, "AD", q.dead())
	replay.Check(t, register, q.log.cmds)

	// Random commands, with ordering keys and priorities.
	replay.Check(t, register, slices.Insert(live(3), 0, state.SetClusterVersion(clusterversion.PrefetchedMessages)))
}

func TestLostMessagesShareTheBlameWithoutIsolation(t *testing.T) {
	for name, q := range map[string]*suspects{
		"older cluster":   newSuspects(t, clusterversion.PrefetchedMessages-1, "", 3, "Abc"),
		"single delivery": newSuspects(t, clusterversion.PrefetchedMessages, "", 1, "Abc"),
	} {
		q.consume(q.protocols()["disconnect"])
		require.Equal(t, "Abc", q.dead(), name)
	}
}

func TestSharedLossesDoNotCountForReportedFailures(t *testing.T) {
	q := newSuspects(t, clusterversion.PrefetchedMessages, "", 3, "ab")
	for range 2 {
		require.Len(t, q.take("app", 2), 2)
		q.wait(untilLapse)
	}

	for range 3 {
		require.Empty(t, q.dead())
		got := q.take("app", 1)
		require.Equal(t, "a", namesOf(got))
		q.settle(queuetable.Retry, "", got...)
	}
	require.Equal(t, "a", q.dead())
}

func TestLastDeliveryBehindAnotherSurvivesItsLoss(t *testing.T) {
	q := newSuspects(t, clusterversion.PrefetchedMessages, "", 2, "Ab")
	first := q.take("app", 2)
	q.settle(queuetable.Return, "", first[0])
	q.settle(queuetable.Retry, "", first[1])

	handled, _ := q.consume(q.protocols()["timeout"])
	require.Equal(t, "b", handled)
	require.Equal(t, "A", q.dead())
}

func TestIsolationStopsOneConsumerForALimitedTime(t *testing.T) {
	q := newSuspects(t, clusterversion.PrefetchedMessages, "", 2, "abcde")
	q.settle(queuetable.Retry, queuetable.ReasonDisconnected, q.take("app", 2)...)

	slow := queuetable.Worker{Name: "slow", MaxMessages: 5, HeldFor: 3_600_000}
	require.Equal(t, "a", namesOf(q.takeFor(slow)))
	require.Empty(t, q.takeFor(slow))

	// Requests without a name may come from different consumers.
	second := q.take("", 5)
	require.Equal(t, "b", namesOf(second))
	third := q.take("", 1)
	require.Equal(t, "c", namesOf(third))
	q.settle(queuetable.Ack, "", second[0], third[0])

	q.wait(30_000)
	require.Equal(t, "de", namesOf(q.takeFor(slow)))
}

func TestSuspectOfAConsumerThatIsNeverIdleStillEnds(t *testing.T) {
	q := newSuspects(t, clusterversion.PrefetchedMessages, "", 2, "aB")
	q.takeFor(queuetable.Worker{Name: "app", MaxMessages: 1, HeldFor: 3_600_000})
	q.wait(30_000)

	for range 2 + 16 {
		require.Empty(t, q.dead())
		q.settle(queuetable.Retry, queuetable.ReasonDisconnected, q.take("app", 1)...)
	}
	require.Equal(t, "B", q.dead())
}
