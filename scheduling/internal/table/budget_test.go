package table

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

func TestShardsShareParametersAndStayWithinTheBudget(t *testing.T) {
	const runs = 40
	m := meter.Open(t, register, Runs, Waiting)
	m.Upgrade()
	rules := rulesOf(func(r *Rules) { r.Concurrency, r.Split = Allow, true })
	m.Apply(KindSet, record.Encode(&Set{Jobs: []Definition{{Area: "default", Name: "job", Definition: []byte{1}, Rules: rules}}}))
	params := bytes.Repeat([]byte("p"), 16<<10)
	m.Apply(KindStart, record.Encode(&Start{Area: "default", Name: "job", Cause: ByBackfill, Params: params, Runs: make([]DueRun, runs)}))

	var give Dispatch
	for run := range uint64(runs) {
		give.Items = append(give.Items, DispatchItem{Key: RunKey{Job: 1, Run: run + 1}, Picks: make([]uint64, MaxShards)})
	}
	_, written := m.Apply(KindGive, record.Encode(&give))
	require.Less(t, written, state.CommandBudget)
	require.Greater(t, m.Rows(Runs), 10*MaxShards)
	require.Less(t, m.Rows(Runs), runs*MaxShards)

	view := m.View()
	defer view.Release()
	part, ok, err := ReadRun(view, RunKey{Job: 1, Run: 1, Part: 999})
	require.NoError(t, err)
	require.True(t, ok)
	require.Equal(t, params, part.Params)
}

// Each result starts a run of every dependent job.
func TestResultsContinueInTheNextCommand(t *testing.T) {
	const runs, followers = 50, 500
	m := meter.Open(t, register, Runs)
	m.Upgrade()
	set := Set{Jobs: []Definition{{Area: "default", Name: "first", Definition: []byte{1}, Rules: rulesOf(func(r *Rules) { r.Concurrency = Allow })}}}
	for i := range followers {
		rules := rulesOf(func(r *Rules) { r.Concurrency, r.After = Allow, []Dependency{{Area: "default", Name: "first"}} })
		set.Jobs = append(set.Jobs, Definition{Area: "default", Name: fmt.Sprint(i), Definition: []byte{1}, Rules: rules})
	}
	m.Apply(KindSet, record.Encode(&set))
	m.Apply(KindStart, record.Encode(&Start{Area: "default", Name: "first", Cause: ByBackfill, Runs: make([]DueRun, runs)}))
	data, _ := m.Apply(KindJoin, record.Encode(&Join{Holder: Holder{Node: "n1", Slots: runs}, TTL: 10_000}))
	joined, err := record.Decode[Joined](data)
	require.NoError(t, err)

	var end End
	for run := range uint64(runs) {
		key := RunKey{Job: 1, Run: run + 1}
		given, _ := m.Try(KindGive, record.Encode(&Dispatch{Holders: []uint64{joined.Holder}, Items: []DispatchItem{{Key: key, Picks: []uint64{1}}}}))
		end.Items = append(end.Items, AttemptResult{Key: key, Token: given.Revision, Outcome: Succeeded})
	}

	commands := 0
	for ; len(end.Items) > 0; commands++ {
		answers, _ := m.Apply(KindEnd, record.Encode(&end))
		require.Equal(t, bytes.Repeat([]byte{Accepted}, max(len(answers), 1)), answers)
		end.Items = end.Items[len(answers):]
	}
	require.Greater(t, commands, 1)
	require.Equal(t, runs*followers, m.Rows(Runs))
}
