package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/lease/leasetable"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/meter"
	"nekoq/services/tracecontext"
)

// anywhere is areas where each but "none" exists.
type anywhere struct{}

func (anywhere) Exists(_ state.Reader, area string) bool                { return area != "none" }
func (anywhere) AddUser(string, func(r state.Reader, area string) bool) {}

func register(reg *state.Registry) { Register(reg, anywhere{}, leasetable.Register(reg)) }

const start = 1_800_000_000_000

func rulesOf(change func(r *Rules)) Rules {
	r := Rules{
		Schedule: []byte(`{"every":"1m0s"}`), Labels: map[string]string{"team": "shop"}, Lane: "node", Timeout: 3_600_000, Wait: 10, MaxWait: 20,
		Limits: []string{"all"}, LateAfter: 60_000, KeepRuns: 64, Grace: 1000, MaxQueued: 2,
	}
	if change != nil {
		change(&r)
	}
	return r
}

// The bytes of every command and row. Samples are only ever appended.
func TestFormats(t *testing.T) {
	named := func(kind command.Kind, name string) formats.Command {
		return formats.Command{Kind: kind, Payload: record.Encode(&Named{name})}
	}
	one := uint64(1)
	ann := owner.Owner{User: "ann", Created: 7, Listener: "http", Address: "10.0.0.1", Rules: []string{"allow * *"}}
	split := rulesOf(func(r *Rules) {
		r.Split, r.Shards, r.Lane, r.Mode, r.HashKey, r.Pinned, r.AfterEnd, r.FailLost = true, 2, "worker/default/q", 9, "k", true, true, true
		r.After, r.Concurrency, r.Retries, r.Missed, r.MissedWindow, r.MaxMissed = []Dependency{{Area: "default", Name: "a", On: OnEnd}}, Queue, 1, MissedAll, 5, 6
		r.Calendars = []string{"feasts"}
	})
	formats.Check(t, register, []formats.Command{
		{Kind: KindSetCalendar, Payload: record.Encode(&Calendar{Name: "feasts", Days: []string{"12-25"}, Description: "d"})},
		{Kind: KindSetLimit, Payload: record.Encode(&Limit{Name: "all", Max: 5, Description: "d"})},
		{Kind: KindSetAlarm, Payload: record.Encode(&Alarm{Name: "ops", Area: "default", Labels: map[string]string{"team": "shop"}, On: 15, Failures: 1, Silence: 2, URL: "http://a", Secret: "s", Topic: "t"})},
		{Kind: KindSet, Payload: record.Encode(&Set{Jobs: []Definition{
			{Area: "default", Name: "a", Definition: []byte("{}"), Rules: rulesOf(nil), IfRevision: new(uint64)},
			{Area: "default", Name: "b", Definition: []byte("{}"), Rules: split},
		}})},
		{Kind: KindJoin, Payload: record.Encode(&Join{Holder: Holder{Node: "n1", Name: "n1", Lanes: []string{"node"}, Slots: 9, Weight: 2, Labels: map[string]string{"a": "b"}}, TTL: 1000})},
		{Kind: KindJoin, Payload: record.Encode(&Join{Holder: Holder{Name: "w", Area: "default", Lanes: []string{"worker/default/q"}, Slots: 9}, TTL: 1000})},
		{Kind: KindFire, Payload: record.Encode(&Fire{Now: start, Holders: []uint64{1<<62 | 5<<10}, Items: []Firing{{
			Job: 1, Cursor: start + 4000, Edit: 1, To: start + 7000, Next: start + 60_000, Moved: true, Missed: []Missed{{From: start - 9, Until: start - 7, Count: 3, Paused: true, Version: 1}},
			Runs: []DueRun{{Due: start - 5, Moved: true, Version: 1, Picks: []uint64{1}}},
		}}})},
		{Kind: KindEnd, Payload: record.Encode(&End{Items: []AttemptResult{
			{Key: RunKey{1, 2, 0}, Token: 7, Outcome: Running, Percent: 50},
			{Key: RunKey{1, 2, 0}, Token: 7, Outcome: Failed, Status: -1, Output: "out", Reason: "no"},
		}})},
		{Kind: KindGive, Payload: record.Encode(&Dispatch{Holders: []uint64{1<<62 | 6<<10}, Items: []DispatchItem{{Key: RunKey{2, 1, 0}, Picks: []uint64{1, 0}}}})},
		{Kind: KindStart, Payload: record.Encode(&Start{Area: "default", Name: "a", Cause: ByHand, Params: []byte(`{"a":"b"}`), Runs: []DueRun{{Due: 5, Moved: true}}})},
		{Kind: KindCancel, Payload: record.Encode(&Cancel{Items: []CancelItem{{Key: RunKey{2, 1, 0}, Whole: true, Outcome: Killed, Reason: "enough", Force: true}}})},
		{Kind: KindPause, Payload: record.Encode(&Pause{Jobs: []uint32{1, 9}, Paused: true})},
		{Kind: KindMissing, Payload: record.Encode(&Missing{Jobs: []uint32{1}})},
		{Kind: KindSent, Payload: record.Encode(&Sent{Numbers: []uint64{1, 2}})},
		{Kind: KindLose, Payload: record.Encode(&Lose{Holder: 1 << 62})},
		{Kind: KindRetire, Payload: record.Encode(&Retire{Holder: 1<<62 | 6<<10})},
		named(KindDeleteLimit, "all"),
		named(KindDeleteAlarm, "ops"),
		{Kind: KindDeleteCalendar, Payload: record.Encode(&Named{"feasts"}), Refused: true},
		{Kind: KindSet, Payload: record.Encode(&Set{Delete: []Deletion{{Area: "default", Name: "b", IfRevision: &one}}}), Refused: true},
		{Kind: KindSet, Payload: record.Encode(&Set{Delete: []Deletion{{Area: "default", Name: "b"}}})},
		named(KindDeleteCalendar, "feasts"),
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.TracedRuns).Payload},
		{Kind: KindStartTraced, Payload: record.Encode(&StartTraced{
			Start: Start{Area: "default", Name: "a", Cause: ByBackfill}, Trace: tracecontext.Trace{Parent: "parent", State: "state"},
		})},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.Owners).Payload},
		{Kind: KindSetAlarm, Payload: record.Encode(&Alarm{Name: "ops", Topic: "t", Owner: ann})},
		{Kind: KindSet, Payload: record.Encode(&Set{Owner: ann, Jobs: []Definition{
			{Area: "default", Name: "a", Definition: []byte("{}"), Rules: rulesOf(nil)}, // is taken over
			{Area: "default", Name: "c", Definition: []byte("{}"), Rules: rulesOf(nil)},
		}})},
		{Kind: KindSetAlarm, Payload: record.Encode(&Alarm{Name: "ops", Email: "a@b", Repeat: 60_000})},
		{Kind: KindMissing, Payload: record.Encode(&Missing{Jobs: []uint32{3}})},
		{Kind: KindSent, Payload: record.Encode(&Sent{Numbers: []uint64{3}, Alarms: []string{"old", "ops"}, Withheld: true})},
		{Kind: KindRemind, Payload: record.Encode(&Remind{Due: []AlertKey{{3, "ops"}}, Obsolete: []AlertKey{{3, "old"}}})},
		{Kind: KindSet, Payload: record.Encode(&Set{Jobs: []Definition{
			{Area: "default", Name: "d", Definition: []byte("{}"), Rules: rulesOf(nil), SendsEmail: true},
		}})},
		{Kind: KindStart, Payload: record.Encode(&Start{Area: "default", Name: "d", Cause: ByHand})},
		{Kind: KindCancel, Payload: record.Encode(&Cancel{Items: []CancelItem{{Key: RunKey{4, 1, 0}, Whole: true, Outcome: Killed}}})},
		{Kind: KindEmailed, Payload: record.Encode(&RunKey{4, 1, 0})},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.RunUsers).Payload},
		{Kind: KindJoin, Payload: record.Encode(&Join{Holder: Holder{Name: "w", Area: "default", Slots: 1, Owner: owner.Owner{User: "ann", Created: 7, Credential: "token/t"}}, TTL: 1000})},
		{Kind: KindStart, Payload: record.Encode(&Start{Area: "default", Name: "d", Cause: ByBackfill, Authorized: 1 << 20})},
		{Kind: KindStartTraced, Payload: record.Encode(&StartTraced{
			Start: Start{Area: "default", Name: "d", Cause: ByBackfill, Authorized: 1 << 20}, Trace: tracecontext.Trace{Parent: "parent"},
		})},
		{Kind: KindRewind},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.StartDeadlines).Payload},
		{Kind: KindSet, Payload: record.Encode(&Set{Jobs: []Definition{{
			Area: "default", Name: "e", Definition: []byte("{}"), Rules: rulesOf(func(r *Rules) { r.StartWithin = 1000 }),
		}}})},
		{Kind: KindStart, Payload: record.Encode(&Start{Area: "default", Name: "e", Cause: ByHand})},
		{Kind: KindExpire, Payload: record.Encode(&Expire{Jobs: []uint32{5, 9}})},
		{Kind: KindTrack, Payload: record.Encode(&TrackedCommand{Key: RunKey{4, 1, 0}, Command: 7, Attempt: 2, Losses: 1})},
		{Kind: KindRevise, Payload: record.Encode(&Revision{
			TrackedCommand: TrackedCommand{Key: RunKey{4, 1, 0}, Command: 7}, Result: Result{Outcome: Succeeded, Output: "ok"}, Certain: true,
		})},
		{Kind: KindJoin, Payload: record.Encode(&Join{Holder: Holder{Name: "w", Area: "default", Slots: 1, Confirms: true}, TTL: 1000})},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.JobOptions).Payload},
		{Kind: KindSet, Payload: record.Encode(&Set{Jobs: []Definition{
			{Area: "default", Name: "f", Definition: []byte("{}"), Rules: rulesOf(func(r *Rules) { r.ApplyToWaiting = new(false) })},
			{Area: "default", Name: "g", Definition: []byte("{}"), Rules: rulesOf(func(r *Rules) { r.ApplyToWaiting = new(true) })},
		}})},
		{Kind: KindJoin, Payload: record.Encode(&Join{Holder: Holder{Node: "n2", Name: "n2", Lanes: []string{"node"}, Slots: 1}, TTL: 1000})},
		{Kind: KindStart, Payload: record.Encode(&Start{Area: "default", Name: "f", Cause: ByHand})},
		{Kind: KindGive, Payload: record.Encode(&Dispatch{Holders: []uint64{1<<62 | 41<<10}, Items: []DispatchItem{{Key: RunKey{6, 1, 0}, Picks: []uint64{1}}}})},
		{Kind: KindEnd, Payload: record.Encode(&End{Items: []AttemptResult{
			{Key: RunKey{6, 1, 0}, Token: 43, Outcome: Succeeded, Output: "end", Long: LongResult{Text: "start", Truncated: true}},
		}})},
		{Kind: KindDeferEmail, Payload: record.Encode(&DeferredEmail{Recipient: "a@b", Email: Email{Key: RunKey{4, 1, 0}, Result: Result{Ended: start}}})},
		{Kind: KindDeferredEmailed, Payload: record.Encode(&DeferredEmail{Recipient: "a@b", Email: Email{Key: RunKey{4, 1, 0}, Result: Result{Ended: start}}})},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.LateOneTimeRun).Payload},
		{Kind: KindSet, Payload: record.Encode(&Set{Jobs: []Definition{{
			Area: "default", Name: "h", Definition: []byte("{}"), DueOnce: 1000,
			Rules: rulesOf(func(r *Rules) { r.Schedule = []byte(`{"at":"1970-01-01T00:00:01Z"}`) }),
		}}})},
		{Kind: KindSetLimit, Payload: record.Encode(&Limit{Name: "db", Max: 1})},
		{Kind: KindSet, Payload: record.Encode(&Set{Jobs: []Definition{
			{Area: "default", Name: "i", Definition: []byte("{}"), Rules: rulesOf(func(r *Rules) { r.Limits = []string{"db"} })},
		}})},
		{Kind: KindDeleteLimit, Payload: record.Encode(&Named{"db"}), Refused: true},
		{Kind: KindReclaim, Payload: record.Encode(&Reclaim{Holder: 1<<62 | 6<<10, Slots: 1})},
	})
}

func TestStartFailsIfTheJobHasChangedSinceItsAuthorization(t *testing.T) {
	m := meter.Open(t, register, Runs)
	m.Upgrade()
	set := func(definition string) uint64 {
		job := Definition{Area: "default", Name: "a", Definition: []byte(definition), Rules: rulesOf(nil)}
		result, _ := m.Try(KindSet, record.Encode(&Set{Jobs: []Definition{job}}))
		return result.Revision
	}

	before, after := set("old"), set("new")
	m.Try(KindStart, record.Encode(&Start{Area: "default", Name: "a", Cause: ByHand, Authorized: before}))
	require.Zero(t, m.Rows(Runs))
	m.Apply(KindStart, record.Encode(&Start{Area: "default", Name: "a", Cause: ByHand, Authorized: after}))
	require.Equal(t, 1, m.Rows(Runs))
}
