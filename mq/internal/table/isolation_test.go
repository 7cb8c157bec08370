package table

import (
	"fmt"
	"math/rand/v2"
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

// suspects is a queue of one-letter messages. A capital letter kills the consumer that handles it. Each letter is
// also an ordering key, in either case.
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
		p.Messages = append(p.Messages, stored.EncodeMessage(&stored.Message{Key: strings.ToLower(string(name)), Data: []byte{byte(name)}}))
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

// take is a request of a consumer with an ID, or of one without if that is empty.
func (q *suspects) take(id string, limit uint64) []letter {
	return q.takeFor(queuetable.Worker{Name: "app", MaxMessages: limit, Holder: queuetable.HolderOf(id)})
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
		receivers := []queuetable.Receiver{{Name: "app", MaxMessages: limit, MaxBytes: large, Holder: queuetable.HolderOf("app")}}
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
func (q *suspects) consume(p protocol) (handled string, crashes int) {
	for range 1000 {
		held := slices.Concat(p.take(1), p.take(2), p.take(2))
		if names := namesOf(held); names != strings.ToLower(names) {
			crashes++
			p.die(held)
		} else {
			handled += names
			q.settle(queuetable.Ack, "", held...)
		}
		if len(handled)+len(q.dead()) == len(q.letters) {
			break
		}
	}
	return handled, crashes
}

// only returns the letters from first to last, in their order.
func only(first, last rune, letters string) string {
	return strings.Map(func(r rune) rune {
		if r < first || r > last {
			return -1
		}
		return r
	}, letters)
}

func TestOnlyTheMessageThatKillsItsConsumerIsDeadLettered(t *testing.T) {
	for seed := range uint64(24) {
		r := rand.New(rand.NewPCG(seed, 7))
		name := []string{"timeout", "disconnect", "leased disconnect", "lost node"}[seed%4]
		orderBy := []string{"", "key"}[seed/4%2]
		limit := 2 + seed/8
		letters := ""
		for range 24 {
			letters += string("aaaabbbbccccABC"[r.IntN(15)])
		}

		t.Run(fmt.Sprint(name, "/", orderBy, "/", limit), func(t *testing.T) {
			q := newSuspects(t, clusterversion.PrefetchedMessages, orderBy, limit, letters)
			handled, crashes := q.consume(q.protocols()[name])

			killers := only('A', 'C', letters)
			require.Equal(t, killers, q.dead())
			require.ElementsMatch(t, []byte(only('a', 'c', letters)), []byte(handled))
			require.LessOrEqual(t, crashes, len(killers)*int(limit+2))
		})
	}
}

// isolationSamples let two messages time out together. The third take is the retrial of the first.
func isolationSamples() []formats.Command {
	workers := []queuetable.Worker{{Name: "app", MaxMessages: 2, MaxBytes: large, HeldFor: 1, Holder: queuetable.HolderOf("app")}}
	take := formats.Command{Kind: queuetable.KindTake, Payload: record.Encode(&queuetable.Take{Queue: "suspects", Workers: workers})}
	publish := queuetable.Publish{Topic: "suspects", Messages: [][]byte{body(1), body(1)}}
	return []formats.Command{
		{Kind: topology.KindSetTopic, Payload: record.Encode(&topology.SetTopic{Name: "suspects"})},
		{Kind: topology.KindSetQueue, Payload: record.Encode(&topology.SetQueue{Name: "suspects", Spec: topology.QueueSpec{MaxDeliveries: 2}})},
		{Kind: topology.KindBind, Payload: record.Encode(&topology.Binding{Topic: "suspects", Queue: "suspects"})},
		{Kind: queuetable.KindPublish, Payload: publish.Encode()},
		take,
		take,
		take,
	}
}

func TestReplayOfIsolation(t *testing.T) {
	q := newSuspects(t, clusterversion.PrefetchedMessages, "key", 2, "AabcBbacdcdb")
	q.consume(q.protocols()["timeout"])
	require.Equal(t, "AB", q.dead())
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

// lose delivers the first n messages together, and loses them as often as the limit of 2 allows.
func (q *suspects) lose(n uint64) {
	for range 2 {
		q.settle(queuetable.Retry, queuetable.ReasonDisconnected, q.take("crashed", n)...)
	}
}

func TestMessageThatIsLostAloneEndsAtTheLimit(t *testing.T) {
	q := newSuspects(t, clusterversion.PrefetchedMessages, "", 3, "A")
	_, crashes := q.consume(q.protocols()["disconnect"])
	require.Equal(t, 3, crashes)
}

func TestOneCrashRestrictsNoDelivery(t *testing.T) {
	q := newSuspects(t, clusterversion.PrefetchedMessages, "", 2, "abcde")
	q.settle(queuetable.Retry, queuetable.ReasonDisconnected, q.take("crashed", 4)...)
	require.Equal(t, "abcde", namesOf(q.take("app", 5)))
}

func TestSharedLossesDoNotCountForReportedFailures(t *testing.T) {
	q := newSuspects(t, clusterversion.PrefetchedMessages, "", 2, "ab")
	q.lose(2)

	for range 2 {
		require.Empty(t, q.dead())
		got := q.take("app", 1)
		require.Equal(t, "a", namesOf(got))
		q.settle(queuetable.Retry, "", got...)
	}
	require.Equal(t, "a", q.dead())
}

func TestSuspectsDelayOnlyTheirOwnOrderingKeys(t *testing.T) {
	q := newSuspects(t, clusterversion.PrefetchedMessages, "key", 2, "abcbcde")
	q.lose(3)

	first := q.take("app", 10)
	require.Equal(t, "ade", namesOf(first))
	require.Equal(t, "bb", namesOf(q.take("other", 10)))
	require.Empty(t, q.take("app", 10))

	q.settle(queuetable.Ack, "", first[0])
	require.Equal(t, "cc", namesOf(q.take("app", 10)))
}

func TestVerdictPausesOtherMessagesBriefly(t *testing.T) {
	q := newSuspects(t, clusterversion.PrefetchedMessages, "", 2, "abcdef")
	q.lose(2)
	q.settle(queuetable.Retry, queuetable.ReasonDisconnected, q.take("crashed", 2)...) // a and c
	slow := queuetable.Worker{MaxMessages: 1, HeldFor: 3_600_000, Holder: queuetable.HolderOf("slow")}
	verdict := q.takeFor(slow)
	require.Equal(t, "a", namesOf(verdict))

	// After the pause, its holder gets what was never lost.
	require.Empty(t, q.takeFor(slow))
	q.wait(1000)
	require.Equal(t, "d", namesOf(q.takeFor(slow)))

	// The next verdict waits for an idle holder, and stops the busy ones only at first.
	q.settle(queuetable.Return, "", verdict...)
	require.Empty(t, q.takeFor(slow))
	q.wait(1000)
	require.Equal(t, "b", namesOf(q.takeFor(slow)))
	require.Equal(t, "a", namesOf(q.take("idle", 5)))
}

func TestTimeoutsWithoutAnIDKeepTheLimitAndDelayNothing(t *testing.T) {
	q := newSuspects(t, clusterversion.PrefetchedMessages, "", 2, "ABCde")
	require.Equal(t, "ABC", namesOf(q.take("", 3)))
	q.wait(untilLapse)

	first := q.take("", 10)
	require.Equal(t, "Ade", namesOf(first))
	q.settle(queuetable.Ack, "", first[1:]...)
	require.Equal(t, "B", namesOf(q.take("", 10)))
	require.Equal(t, "C", namesOf(q.take("", 10)))

	q.wait(untilLapse)
	require.Empty(t, q.take("", 10))
	require.Equal(t, "ABC", q.dead())
}
