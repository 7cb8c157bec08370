package peer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/operation"
	"nekoq/services/peer/api"
)

// voterSyncingIn returns a healthy voter whose syncs take d, with the given changes to its report.
func voterSyncingIn(id string, d time.Duration, changes ...func(*api.Report)) candidate {
	r := &api.Report{
		ID: id, AppliedIndex: 50, Disk: &api.Disk{FreeBytes: 1000},
		Syncs: &api.Syncs{Low: operation.Duration(d), High: operation.Duration(d)},
	}
	for _, change := range changes {
		change(r)
	}
	return candidate{id: id, alive: true, report: r}
}

func TestPickFasterSuccessor(t *testing.T) {
	const own, fast = 200 * time.Millisecond, time.Millisecond
	olderRelease := func(r *api.Report) { r.Syncs = nil }
	behind := func(r *api.Report) { r.Reason = "this node is catching up" }
	stepsAside := func(r *api.Report) { r.Stopping = true }
	slowAsLeader := func(r *api.Report) { r.Syncs.SlowAsLeader = true }
	full := func(r *api.Report) { r.Disk.Full = true }
	n2 := func(d time.Duration, changes ...func(*api.Report)) candidate {
		return voterSyncingIn("n2", d, changes...)
	}
	n3 := func(d time.Duration, changes ...func(*api.Report)) candidate {
		return voterSyncingIn("n3", d, changes...)
	}

	for name, c := range map[string]struct {
		voters []candidate
		want   string
	}{
		"healthy followers":         {[]candidate{n2(fast), n3(fast)}, "n2"},
		"only a little faster":      {[]candidate{n2(own / 3), n3(own / 3)}, ""},
		"one is slow too":           {[]candidate{n2(fast), n3(own)}, ""},
		"one is down":               {[]candidate{n2(fast), {id: "n3", report: n3(fast).report}}, ""},
		"one is behind":             {[]candidate{n2(fast), n3(fast, behind)}, ""},
		"an older release":          {[]candidate{n2(fast, olderRelease), n3(fast, olderRelease)}, ""},
		"one steps aside":           {[]candidate{n2(fast, stepsAside), n3(fast)}, "n3"},
		"one is full":               {[]candidate{n2(fast, full), n3(fast)}, "n3"},
		"one was slow as leader":    {[]candidate{n2(fast, slowAsLeader), n3(fast)}, "n3"},
		"both were slow as leaders": {[]candidate{n2(fast, slowAsLeader), n3(fast, slowAsLeader)}, ""},
		"two voters":                {[]candidate{n2(fast)}, ""},
		"one of four is older":      {[]candidate{n2(fast, olderRelease), n3(fast), voterSyncingIn("n4", fast), voterSyncingIn("n5", fast)}, "n3"},
	} {
		require.Equal(t, c.want, pickFasterSuccessor(c.voters, own, 50, 5), name)
	}
}

func TestSlowVoterIsTheLastResortOfAFullLeader(t *testing.T) {
	slow := voterSyncingIn("n2", time.Second, func(r *api.Report) { r.Disk.FreeBytes *= 2 })

	id, _ := pickSuccessor([]candidate{slow, voterSyncingIn("n3", time.Millisecond)}, 50, 5)
	require.Equal(t, "n3", id)

	id, _ = pickSuccessor([]candidate{slow}, 50, 5)
	require.Equal(t, "n2", id)
}
