package table

import (
	"context"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/alerts/api"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/replica/local"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/meter"
	"nekoq/services/testkit/replay"
)

// store runs commands on a state machine, and keeps them as a log.
type store struct {
	t       *testing.T
	replica replica.Replica
	log     []command.Command
}

func newStore(t *testing.T) *store {
	t.Parallel()
	reg := state.NewRegistry()
	Register(reg)
	machine, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
	require.NoError(t, err)
	r, err := local.New(local.Options{NodeID: "n1", Machine: machine, Clock: clock.System(), Config: local.DefaultConfig()})
	require.NoError(t, err)
	r.Start()
	t.Cleanup(func() {
		require.NoError(t, r.Shutdown(context.Background()))
		require.NoError(t, machine.Close())
	})

	s := &store{t: t, replica: r, log: []command.Command{state.SetClusterVersion(state.MaxClusterVersion)}}
	_, err = r.Propose(t.Context(), s.log[0])
	require.NoError(t, err)
	return s
}

func (s *store) try(kind command.Kind, payload record.Fields) (replica.Result, error) {
	cmd := command.Command{Kind: kind, Time: int64(len(s.log)), Actor: "test:ann", Payload: record.Encode(payload)}
	s.log = append(s.log, cmd)
	return s.replica.Propose(s.t.Context(), cmd)
}

// do reports whether the command changed anything.
func (s *store) do(kind command.Kind, payload record.Fields) bool {
	result, err := s.try(kind, payload)
	require.NoError(s.t, err)
	return result.Changed
}

func (s *store) view() *state.View {
	view, _, err := s.replica.View(s.t.Context(), replica.Stale)
	require.NoError(s.t, err)
	s.t.Cleanup(view.Release)
	return view
}

func (s *store) set(name, topic string, above float64) *Rule {
	s.do(KindSetRule, &SetRule{Definition: Definition{Name: name, On: api.Backlog, Above: above}, Destination: Destination{Topic: topic}})
	rule, _, err := GetRule(s.view(), name)
	require.NoError(s.t, err)
	return rule
}

func (s *store) fire(r *Rule, targets []Observation) bool {
	return s.do(KindTransition, &Transition{Rule: r.Name, Revision: r.Revision, Fire: targets})
}

func (s *store) resolve(r *Rule, targets []Observation) bool {
	return s.do(KindTransition, &Transition{Rule: r.Name, Revision: r.Revision, Resolve: targets})
}

func (s *store) pending(r *Rule) []Notification {
	pending, err := ListPending(s.view(), r.Receiver, 1000)
	require.NoError(s.t, err)
	return pending
}

func (s *store) alerts(t state.TableID) []Alert {
	alerts, err := ListAlerts(s.view(), t)
	require.NoError(s.t, err)
	return alerts
}

func targets(n int) (all []Observation) {
	for i := range n {
		all = append(all, Observation{Target: "q" + strconv.Itoa(i)})
	}
	return all
}

func TestLifeOfARuleAndItsReplay(t *testing.T) {
	s := newStore(t)
	old := s.set("a", "first", 1)
	require.True(t, s.fire(old, targets(2)))
	require.False(t, s.fire(old, targets(2)), "a new leader repeats nothing")
	require.True(t, s.resolve(old, targets(1)))
	require.False(t, s.resolve(old, targets(1)))
	require.Equal(t, old, s.set("a", "first", 1))
	require.Len(t, s.alerts(Firing), 1, "the same rule again changes nothing")

	// The old destination gets the resolution.
	changed := s.set("a", "second", 1)
	require.False(t, s.fire(old, targets(2)), "an evaluation of the old rule")
	require.Empty(t, s.alerts(Firing))
	require.Empty(t, s.pending(changed))
	pending := s.pending(old)
	require.Len(t, pending, 4)
	require.Equal(t, pending[1].Alert.ID, pending[3].Alert.ID)
	require.Equal(t, "The rule was changed", pending[3].Alert.Text)

	first := &Delivery{Receiver: old.Receiver, Sequence: pending[0].Sequence, Error: "down", Retry: true}
	require.True(t, s.do(KindDelivery, first))
	require.False(t, s.do(KindDelivery, first), "the same error is stored once")
	first.Retry = false
	s.do(KindDelivery, first)
	require.Equal(t, "down", s.alerts(Resolved)[0].Undelivered)
	_, err := s.try(KindDelivery, first)
	require.True(t, errs.Has(err, errs.NotFound), "%v", err)

	for _, n := range pending[1:] {
		s.do(KindDelivery, &Delivery{Receiver: old.Receiver, Sequence: n.Sequence})
	}
	s.do(KindDeleteRule, &DeleteRule{Name: "a"})
	require.Zero(t, statetable.Count(s.view(), Receivers, nil, nil)+statetable.Count(s.view(), Notifications, nil, nil))

	replay.Check(t, Register, s.log)
}

func TestLimitsOfAlerts(t *testing.T) {
	s := newStore(t)
	rule := s.set("a", "dead", 0)
	for range api.MaxResolved/api.MaxFiring + 1 {
		s.fire(rule, targets(api.MaxFiring+1))
		require.Len(t, s.alerts(Firing), api.MaxFiring)
		s.resolve(rule, targets(api.MaxFiring))
	}

	resolved := s.alerts(Resolved)
	require.Len(t, resolved, api.MaxResolved)
	require.True(t, resolved[0].Muted, "the oldest, which were notified, are gone")

	perAlert := map[Sequence]int{}
	for _, n := range s.pending(rule) {
		perAlert[n.Alert.ID]++
	}
	require.Len(t, perAlert, api.MaxPending/2)
	for _, notifications := range perAlert {
		require.Equal(t, 2, notifications)
	}
}

func TestLimitsOfRules(t *testing.T) {
	s := newStore(t)
	rejects := func(name, text string) {
		_, err := s.try(KindSetRule, &SetRule{Definition: Definition{Name: name}, Destination: Destination{Topic: "new"}})
		require.True(t, errs.Has(err, errs.Exhausted), "%v", err)
		require.ErrorContains(t, err, text)
	}

	for i := range api.MaxRules {
		s.fire(s.set(strconv.Itoa(i), "dead", 0), targets(1))
	}
	rejects("more", "200 alert rules")
	for i := range api.MaxRules {
		s.set(strconv.Itoa(i), "other", 0)
	}

	s.do(KindDeleteRule, &DeleteRule{Name: "1"})
	s.fire(s.set("1", "dead", 0), targets(1))
	s.do(KindDeleteRule, &DeleteRule{Name: "1"})
	rejects("1", "400 destinations is reached (user anonymous has 400 of 400)")

	// A change is served, and takes no further row.
	s.fire(s.set("0", "other", 0), targets(1))
	require.NotEmpty(t, s.pending(s.set("0", "new", 0)))
	require.Equal(t, maxReceivers, statetable.Count(s.view(), Receivers, nil, nil))
}

func TestLimitsLeaveRoomForASmallUser(t *testing.T) {
	for _, version := range []uint32{clusterversion.LimitShares - 1, clusterversion.LimitShares} {
		m := meter.Open(t, Register, Rules)
		upgrade := state.SetClusterVersion(version)
		m.Apply(upgrade.Kind, upgrade.Payload)
		apply := func(user string, kind command.Kind, payload record.Fields) error {
			applied, _ := m.Applied()
			cmd := command.Command{Kind: kind, Actor: "http:" + user, Payload: record.Encode(payload)}
			results, err := m.ApplyEntry(applied+1, 1, command.AppendBatch(nil, []command.Command{cmd}))
			require.NoError(t, err)
			return results[0].Err
		}

		for limit, set := range map[int]func(user, name string) error{
			api.MaxRules: func(user, name string) error {
				return apply(user, KindSetRule, &SetRule{Definition: Definition{Name: name}, Owner: owner.Owner{User: user}})
			},
			api.MaxSilences: func(user, name string) error {
				return apply(user, KindSetSilence, &Silence{Name: name, Ends: time.UnixMilli(int64(m.Now)).Add(time.Hour)})
			},
		} {
			for i := range limit {
				require.NoError(t, set("shop", strconv.Itoa(i)))
			}
			require.NoError(t, set("shop", "0"))

			if version < clusterversion.LimitShares {
				require.ErrorContains(t, set("pay", "pay"), "is reached; delete one")
			} else {
				require.ErrorContains(t, set("shop", "more"), "user shop has "+strconv.Itoa(limit))
				require.NoError(t, set("pay", "pay"))
			}
		}
	}
}

func TestExpiredSilencesMakeRoom(t *testing.T) {
	s, later := newStore(t), time.Now().Add(time.Hour)
	for i := range api.MaxSilences {
		s.do(KindSetSilence, &Silence{Name: strconv.Itoa(i), Ends: later})
	}
	_, err := s.try(KindSetSilence, &Silence{Name: "more", Ends: later})
	require.ErrorContains(t, err, "500 silences")

	s.do(KindSetSilence, &Silence{Name: "0"})
	s.do(KindSetSilence, &Silence{Name: "more", Ends: later})
	require.Equal(t, api.MaxSilences, statetable.Count(s.view(), Silences, nil, nil))
}

func TestADeferredRecipientKeepsTheNewestNotifications(t *testing.T) {
	s := newStore(t)
	rule := s.set("a", "topic", 1)

	var last Sequence
	for range 2 {
		s.fire(rule, targets(api.MaxFiring))
		s.resolve(rule, targets(api.MaxFiring))
		for _, n := range s.pending(rule) {
			s.do(KindDefer, &Defer{Receiver: rule.Receiver, Sequence: n.Sequence, Recipient: "full@example.com", Error: "full"})
			s.do(KindDelivery, &Delivery{Receiver: rule.Receiver, Sequence: n.Sequence})
			last = n.Sequence
		}
	}

	deferred, err := ListDeferred(s.view(), rule.Receiver)
	require.NoError(t, err)
	require.Len(t, deferred, 1)
	require.Equal(t, api.MaxPending, CountPending(s.view(), deferred[0].ID))
	require.True(t, IsPending(s.view(), deferred[0].ID, last))

	resolved := s.alerts(Resolved)
	require.Equal(t, "full", resolved[0].Undelivered)
	require.Empty(t, resolved[len(resolved)-1].Undelivered)
}

func TestFormats(t *testing.T) {
	definition := Definition{Name: "a", On: api.P99, Target: "shop", Operation: "GET /", Above: 0.5, Window: time.Minute, For: time.Second}
	const ruleRevision = 2
	session, upgrade := state.OpenSession(0), state.SetClusterVersion(clusterversion.Alerts)
	formats.Check(t, Register, []formats.Command{
		{Kind: session.Kind, Payload: session.Payload}, // on an empty state the upgrade would not be audited
		{Kind: upgrade.Kind, Payload: upgrade.Payload},
		{Kind: KindSetRule, Payload: record.Encode(&SetRule{Definition: definition, Destination: Destination{URL: "url", Secret: "secret", Topic: "topic"}})},
		{Kind: KindTransition, Payload: record.Encode(&Transition{Rule: "a", Revision: ruleRevision, Fire: []Observation{{"shop", 0.7, "slow"}, {"mail", 0.8, "slower"}}})},
		{Kind: KindTransition, Payload: record.Encode(&Transition{Rule: "a", Revision: ruleRevision, Resolve: []Observation{{"shop", 0.1, "fast"}}})},
		{Kind: KindDelivery, Payload: record.Encode(&Delivery{Receiver: ruleRevision, Sequence: Sequence{ruleRevision + 1, 0}, Error: "down", Retry: true})},
		{Kind: KindDelivery, Payload: record.Encode(&Delivery{Receiver: ruleRevision, Sequence: Sequence{ruleRevision + 1, 1}, Error: "gone"})},
		{Kind: KindDeleteRule, Payload: record.Encode(&DeleteRule{Name: "a"})},
		{Kind: KindDeleteRule, Payload: record.Encode(&DeleteRule{Name: "a"}), Refused: true},
		{Kind: KindSetRule, Payload: record.Encode(&SetRule{Definition: definition})},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.Owners).Payload},
		{Kind: KindAdopt, Payload: record.Encode(&Adopt{Rule: "a", Owner: owner.Owner{}.OrActor("http:ann")})},
		{Kind: KindAdopt, Payload: record.Encode(&Adopt{Rule: "a"})}, // changes nothing
		{Kind: KindSetRule, Payload: record.Encode(&SetRule{Definition: definition, Owner: owner.Owner{User: "ann", Created: 7}})},
		{Kind: KindSetRule, Payload: record.Encode(&SetRule{Definition: definition, Owner: owner.Owner{User: "bob", Created: 8}})},
		{Kind: KindSetRule, Payload: record.Encode(&SetRule{Definition: definition, Destination: Destination{Email: "a@b", Repeat: 1}})},
		{Kind: KindSetSilence, Payload: record.Encode(&Silence{Name: "s", Rule: "a", Target: "s*", Job: "*", Ends: time.Unix(1<<32, 0)})},
		{Kind: KindTransition, Payload: record.Encode(&Transition{Rule: "a", Revision: 12, Fire: []Observation{{"shop", 0.7, "slow"}}})},
		{Kind: KindDeleteSilence, Payload: record.Encode(&DeleteSilence{Name: "s"})},
		{Kind: KindRemind, Payload: record.Encode(&Remind{Rule: "a"})},
		{Kind: KindRemind, Payload: record.Encode(&Remind{Rule: "a"})}, // changes nothing while a notification is pending
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.DeferredEmail).Payload},
		{Kind: KindDefer, Payload: record.Encode(&Defer{Receiver: 12, Sequence: Sequence{16, 0}, Recipient: "a@b", Error: "full"})},
		{Kind: KindDelivery, Payload: record.Encode(&Delivery{Receiver: 12, Sequence: Sequence{16, 0}, Error: "gone"})},
		{Kind: KindTested, Payload: record.Encode(&Tested{Receiver: 12})},
	})
}
