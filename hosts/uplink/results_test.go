package uplink

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
)

func TestSummarise(t *testing.T) {
	empty := api.Result{Host: "asia", State: api.OK, Code: api.CodeNoHosts}
	web := api.Result{Host: "web1", State: api.OK}
	eu := api.Result{Host: "eu", State: api.Failed, Children: []api.Result{{Host: "db1", State: api.TimedOut}, web}}

	require.Equal(t, &api.ResultReport{Outcome: api.OK, Code: api.CodeNoHosts, Children: []api.Result{empty}}, summarise([]api.Result{empty}))
	require.Equal(t, &api.ResultReport{Outcome: api.OK, Children: []api.Result{empty, web}}, summarise([]api.Result{web, empty}))
	require.Equal(t, &api.ResultReport{Outcome: api.Failed, Error: "not ok: eu/db1 (timed_out)", Children: []api.Result{eu, web}}, summarise([]api.Result{web, eu}))
}

// noisy returns a cluster's result with n hosts, every tenth of them failed.
func noisy(n int) []api.Result {
	hosts := make([]api.Result, n)
	for i := range hosts {
		hosts[i] = api.Result{Host: fmt.Sprintf("h%04d", i), State: api.OK, Stdout: strings.Repeat("<", api.MaxTailBytes)}
		if i%10 == 0 {
			hosts[i].State, hosts[i].Error = api.Failed, "exit status 1"
		}
	}
	return []api.Result{{Host: "eu", State: api.Failed, Children: hosts}}
}

func TestShrinkKeepsFailuresLongest(t *testing.T) {
	type counts struct{ okOutput, failedOutput, ok, failed bool } // whether all are left
	for limit, want := range map[int]counts{
		1 << 20:   {true, true, true, true},
		100 << 10: {false, true, true, true},
		20 << 10:  {false, false, true, true},
		2 << 10:   {false, false, false, true},
		200:       {},
	} {
		kept, omitted := shrink(noisy(100), limit)
		require.LessOrEqual(t, jsonSize(kept), limit)
		require.Equal(t, 100, len(kept[0].Children)+omitted)

		hosts, outputs := map[string]int{}, map[string]int{}
		for _, r := range kept[0].Children {
			require.Equal(t, r.Stdout == "", r.More)
			hosts[r.State]++
			if r.Stdout != "" {
				outputs[r.State]++
			}
		}
		require.Equal(t, want, counts{outputs[api.OK] == 90, outputs[api.Failed] == 10, hosts[api.OK] == 90, hosts[api.Failed] == 10}, "limit %d", limit)
	}
}

func TestReportStaysWithinItsLimits(t *testing.T) {
	report := summarise(append(noisy(api.MaxHosts), noisy(api.MaxHosts)[0], noisy(api.MaxHosts)[0]))
	require.LessOrEqual(t, jsonSize(report.Children), api.MaxChildrenBytes)
	require.LessOrEqual(t, len(report.Error), maxErrorBytes)
	require.Regexp(t, `^not ok: eu/h0000 \(failed\), .* and \d+ more; \d+ results omitted`, report.Error)
}
