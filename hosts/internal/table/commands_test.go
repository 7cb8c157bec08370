package table

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/replay"
)

type everyArea struct{}

func (everyArea) Exists(state.Reader, string) bool                       { return true }
func (everyArea) AddUser(string, func(r state.Reader, area string) bool) {}

// Levels puts "shop.eu" below "shop".
func (everyArea) Levels(_ state.Reader, area string) []string {
	if parent, _, isNested := strings.Cut(area, "."); isNested {
		return []string{area, parent, api.DefaultArea}
	}
	return []string{area, api.DefaultArea}
}

func registerWithEveryArea(reg *state.Registry) { Register(reg, everyArea{}) }

// fleet applies commands to a state machine, and keeps their log.
type fleet struct {
	t       *testing.T
	machine *state.Machine
	log     []command.Command
	now     int64
}

func newFleet(t *testing.T, hosts ...string) *fleet {
	reg := state.NewRegistry()
	registerWithEveryArea(reg)
	m, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
	require.NoError(t, err)
	t.Cleanup(func() { _ = m.Close() })

	f := &fleet{t: t, machine: m, now: 1_800_000_000e9}
	require.Nil(t, f.applyCommand(state.SetClusterVersion(clusterversion.Hosts)).Err)
	f.must(KindInviteCreate, &Invite{ID: "i", SecretHash: "s", Area: "prod", UsesLeft: 1000, Expires: int64(1000 * time.Hour)})
	for _, name := range hosts {
		f.must(KindEnrol, &Enrolment{Invite: "i", SecretHash: "s", Name: name, KeyHash: name, Hardware: name})
		f.must(KindPresence, &Presence{Host: name, Online: true})
	}
	return f
}

func (f *fleet) applyCommand(cmd command.Command) state.Result {
	f.now += int64(time.Millisecond)
	cmd.Time, cmd.Actor = f.now, "test:ann"
	f.log = append(f.log, cmd)
	results, err := f.machine.ApplyEntry(uint64(len(f.log)), 1, command.AppendBatch(nil, []command.Command{cmd}))
	require.NoError(f.t, err)
	return results[0]
}

func (f *fleet) apply(kind command.Kind, payload record.Fields) state.Result {
	return f.applyCommand(command.Command{Kind: kind, Payload: record.Encode(payload)})
}

func (f *fleet) must(kind command.Kind, payload record.Fields) []byte {
	f.t.Helper()
	res := f.apply(kind, payload)
	require.Nil(f.t, res.Err)
	return res.Data
}

func (f *fleet) hosts() (refs []HostRef) {
	view := f.machine.View()
	defer view.Release()
	require.NoError(f.t, ScanHosts(view, "", func(h *Host) bool {
		refs = append(refs, h.Ref())
		return true
	}))
	return refs
}

func (f *fleet) open() (all []Deadline) {
	view := f.machine.View()
	defer view.Release()
	require.NoError(f.t, ScanOpen(view, "", func(d *Deadline) {
		all = append(all, *d)
	}))
	return all
}

func (f *fleet) dispatch(spec Spec) uint64 {
	spec.Message.Command, spec.Timeout = "reload", int64(time.Minute)
	c, err := record.Decode[Command](f.must(KindDispatch, &Dispatch{Spec: spec, Hosts: f.hosts()}))
	require.NoError(f.t, err)
	return c.ID
}

func (f *fleet) report(id uint64, host, outcome string) {
	f.must(KindResult, &Report{Command: id, Host: host, Outcome: Outcome{State: outcome}})
}

// expire lets all deadlines of a host pass.
func (f *fleet) expire(host string) {
	for _, d := range f.open() {
		if d.Host == host {
			f.now = max(f.now, d.At)
			f.must(KindExpire, &d)
		}
	}
}

func (f *fleet) states(id uint64) (states []string) {
	view := f.machine.View()
	defer view.Release()
	require.NoError(f.t, ScanResults(view, id, "", func(res *Result) bool {
		states = append(states, res.State)
		return true
	}))
	return states
}

// ansible#7686: an unreachable host counts as failed, and the hosts that never ran are named.
func TestBatchesStopAfterTooManyFailures(t *testing.T) {
	f := newFleet(t, "a", "b", "c", "d", "e")
	f.must(KindPresence, &Presence{Host: "b"})

	id := f.dispatch(Spec{BatchSize: 2, MaxFailed: 1})
	require.Equal(t, []string{api.Running, api.Offline, api.Queued, api.Queued, api.Queued}, f.states(id))

	f.report(id, "c", api.OK) // not sent yet
	f.report(id, "a", api.OK)
	require.Equal(t, []string{api.OK, api.Offline, api.Running, api.Running, api.Queued}, f.states(id))

	f.report(id, "c", api.Failed)
	f.report(id, "c", api.OK) // has its outcome
	f.report(id, "d", api.OK)
	require.Equal(t, []string{api.OK, api.Offline, api.Failed, api.OK, api.Skipped}, f.states(id))
}

func TestOutcomesAtTheDeadline(t *testing.T) {
	f := newFleet(t, "gone", "silent")
	id := f.dispatch(Spec{BatchSize: 2, MaxFailed: -1})
	f.must(KindPresence, &Presence{Host: "gone"})
	f.expire("gone")
	f.expire("silent")
	require.Equal(t, []string{api.Lost, api.TimedOut}, f.states(id))
}

// A command waits for an offline host until it expires, and holds up no batch.
func TestCommandWaitsForOfflineHosts(t *testing.T) {
	f := newFleet(t, "late", "never", "online")
	f.must(KindPresence, &Presence{Host: "late"})
	f.must(KindPresence, &Presence{Host: "never"})

	id := f.dispatch(Spec{BatchSize: 1, MaxFailed: -1, Expire: int64(time.Hour)})
	require.Equal(t, []string{api.Waiting, api.Waiting, api.Running}, f.states(id))
	f.report(id, "online", api.OK)

	// A host that goes away with the command may still report it later.
	f.must(KindPresence, &Presence{Host: "late", Online: true})
	require.Equal(t, api.Running, f.states(id)[0])
	f.must(KindPresence, &Presence{Host: "late"})
	f.expire("late")
	require.Equal(t, api.Waiting, f.states(id)[0])
	f.report(id, "late", api.OK)

	f.expire("never")
	require.Equal(t, []string{api.OK, api.Offline, api.OK}, f.states(id))
}

func TestDeduplicationKeyLastsAsLongAsItsCommand(t *testing.T) {
	f := newFleet(t, "a")
	spec := Spec{BatchSize: 1, MaxFailed: -1, DedupeKey: "key"}
	id := f.dispatch(spec)
	f.report(id, "a", api.OK)
	require.Equal(t, id, f.dispatch(spec))

	f.must(KindPrune, &CommandRef{ID: id})
	require.NotEqual(t, id, f.dispatch(spec))
}

func TestRestoreContinuesNoCommand(t *testing.T) {
	f := newFleet(t, "a", "b", "c")
	id := f.dispatch(Spec{BatchSize: 1, MaxFailed: -1})
	f.report(id, "a", api.OK)

	require.Nil(t, f.applyCommand(state.Restored(time.Unix(0, f.now), 1000)).Err)
	require.Equal(t, []string{api.OK, api.Lost, api.Lost}, f.states(id))
	require.Empty(t, f.open())
}

func TestEnrolmentErrors(t *testing.T) {
	f := newFleet(t, "a")
	f.must(KindInviteCreate, &Invite{ID: "once", SecretHash: "s", Area: "prod", UsesLeft: 1, Expires: int64(time.Hour)})
	f.must(KindInviteCreate, &Invite{ID: "short", SecretHash: "s", Area: "prod", UsesLeft: 1, Expires: 1})
	first := &Enrolment{Invite: "once", SecretHash: "s", Name: "b", KeyHash: "b", Hardware: "b"}
	require.Equal(t, f.must(KindEnrol, first), f.must(KindEnrol, first), "enrolment is idempotent")

	for want, p := range map[string]*Enrolment{
		"used up":              {Invite: "once", SecretHash: "s", Name: "c", KeyHash: "c"},
		"expired at":           {Invite: "short", SecretHash: "s", Name: "c", KeyHash: "c"},
		"another cluster":      {Invite: "i", SecretHash: "wrong", Name: "c", KeyHash: "c"},
		"after a reinstall":    {Invite: "i", SecretHash: "s", Name: "a", KeyHash: "new", Hardware: "a"},
		"from another machine": {Invite: "i", SecretHash: "s", Name: "a", KeyHash: "new", Hardware: "other"},
	} {
		require.ErrorContains(t, f.apply(KindEnrol, p).Err, want)
	}
}

func TestHistoryIsBounded(t *testing.T) {
	f := newFleet(t, "a")
	for i := range 2 * api.MaxHostEvents {
		f.must(KindPresence, &Presence{Host: "a", Online: i%2 == 1})
	}
	view := f.machine.View()
	defer view.Release()
	var events []string
	require.NoError(t, ScanHistory(view, "a", func(e *Event) { events = append(events, e.Event) }))
	require.Len(t, events, api.MaxHostEvents)
	require.Equal(t, api.EventOnline, events[len(events)-1])
}

// Whatever happens to hosts, each gets exactly one outcome, and pruning leaves no row behind.
func TestEveryHostGetsOneOutcome(t *testing.T) {
	for seed := range uint64(20) {
		f := newFleet(t, "a", "b", "c", "d", "e")
		ids := f.randomHistory(rand.New(rand.NewPCG(seed, 0)))
		for open := f.open(); len(open) > 0; open = f.open() {
			f.expire(open[0].Host)
		}

		view := f.machine.View()
		for _, id := range ids {
			c, err := GetCommand(view, id)
			require.NoError(t, err)
			outcomes, seen := map[string]int{}, map[string]bool{}
			for ordinal := range c.Done {
				res, err := GetOutcome(view, id, ordinal)
				require.NoError(t, err)
				require.True(t, api.IsFinal(res.State))
				outcomes[res.State]++
				seen[res.Host.Name] = true
			}
			require.Equal(t, outcomes, c.Outcomes, "seed %d", seed)
			require.Equal(t, []int{c.Total, c.Total, 0, 0}, []int{len(seen), c.Done, c.Queued, c.Running}, "seed %d", seed)
			require.NotZero(t, c.Finished)
		}
		view.Release()

		for _, id := range ids {
			f.must(KindPrune, &CommandRef{ID: id})
		}
		view = f.machine.View()
		require.Zero(t, Load(view))
		for _, table := range []state.TableID{Specs, Commands, Results, Outcomes, Open, CommandKeys} {
			view.Scan(table, nil, nil, func(key, _ []byte) bool {
				t.Errorf("seed %d: table %#x still has the row %q", seed, table, key)
				return false
			})
		}
		view.Release()

		if seed == 0 {
			replay.Check(t, registerWithEveryArea, f.log)
		}
	}
}

func (f *fleet) randomHistory(r *rand.Rand) (ids []uint64) {
	for step := range 120 {
		hosts, open := f.hosts(), f.open()
		host := hosts[r.IntN(len(hosts))]
		switch action := r.IntN(12); {
		case action < 2:
			ids = append(ids, f.dispatch(Spec{BatchSize: 1 + r.IntN(5), MaxFailed: r.IntN(4) - 1, Expire: int64(r.IntN(2)) * int64(time.Hour), DedupeKey: fmt.Sprint(step)}))
		case action < 4:
			f.must(KindPresence, &Presence{Host: host.Name, Online: r.IntN(3) > 0})
		case action == 4:
			f.must(KindMaintenance, &Maintenance{Host: host, On: r.IntN(3) == 0})
		case action == 5:
			f.must(KindHostRemove, &host)
			f.must(KindEnrol, &Enrolment{Invite: "i", SecretHash: "s", Name: host.Name, KeyHash: fmt.Sprint(step)})
			require.Equal(f.t, errs.Conflict, errs.CodeOf(f.apply(KindMaintenance, &Maintenance{Host: host, On: true}).Err))
		case action == 6:
			f.expire(host.Name)
		case len(open) == 0:
		case action == 7:
			f.must(KindCancel, &Cancel{ID: open[r.IntN(len(open))].Command})
		default:
			d := open[r.IntN(len(open))]
			f.report(d.Command, d.Host, []string{api.OK, api.OK, api.Failed}[r.IntN(3)])
		}
	}
	return ids
}
