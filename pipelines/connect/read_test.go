package connect

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/quota"
	"nekoq/pipelines/steps"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/virtual"
)

func TestTimeoutFailsABatchAtOnceWithoutOnError(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	chain, err := steps.Open(t.Context(), []api.Step{{JQ: `if .data == 0 then last(repeat(1)) else .data end`}}, nil)
	require.NoError(t, err)
	kind := connector.NewKind("/test", "test", connector.JSONType)
	in := []connector.Record{kind.Record("slow", "", []byte("0")), kind.Record("fast", "", []byte("1"))}

	a := &attempt{task: &task{overruns: &overruns{}}}
	var failed batch
	err = a.process(t.Context(), &failed, chain, in, false)
	require.ErrorContains(t, err, `record "slow": steps[0].jq: the program ran for more than 1s`)
	require.True(t, connector.IsPermanent(err))
	require.Empty(t, failed.good)

	var continued batch
	require.NoError(t, a.process(t.Context(), &continued, chain, in, true))
	require.Len(t, continued.bad, 1)
	require.Len(t, continued.good, 1)

	now := time.Now()
	require.Empty(t, a.overruns.reason(now), "one record counts once")
	in[1].Err = continued.bad[0].Err
	a.overruns.add(&in[1], now)
	require.Contains(t, a.overruns.reason(now), `record "fast"`)
	require.Empty(t, a.overruns.reason(now.Add(overrunWindow)))
}

func TestBatchesThatWaitForTheirSinksShareTheQuota(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := &runtime{output: quota.NewPool(8 << 20)}
		in := []connector.Record{connector.NewKind("/test", "test", connector.JSONType).Record("1", "", bytes.Repeat([]byte("1"), 1000))}
		batches := make(chan *batch, 100)

		// start makes a batch of about so many kilobytes.
		start := func(pipeline string, copies int) *attempt {
			chain, err := steps.Open(t.Context(), []api.Step{{Template: []byte("[" + strings.Repeat(`"$.data",`, copies) + "0]")}}, nil)
			require.NoError(t, err)
			a := &attempt{task: &task{runtime: r, lease: api.Lease{Pipeline: pipeline}}}
			go func() {
				b := &batch{}
				assert.NoError(t, a.runSteps(t.Context(), b, chain, in, false))
				batches <- b
			}()
			time.Sleep(2 * memoryWaitTime)
			return a
		}

		for range 10 {
			start("blocked", 1000)
		}
		require.Len(t, batches, 4, "one pipeline gets half")
		start("other", 4400)
		require.Len(t, batches, 5)
		require.Equal(t, api.Pending, start("late", 8000).status.snapshot(time.Now()).State)
		start("plain", 1)
		require.Len(t, batches, 6, "small output needs no quota")

		for range 13 {
			b := <-batches
			require.Len(t, b.good, 1)
			b.claim.Release()
		}
	})
}

func TestNoticeBecomesAWarning(t *testing.T) {
	var warnings []error
	env := connector.Env{OnWarning: func(err error) { warnings = append(warnings, err) }}
	notice := connector.Notice{Err: errEnd}

	kept := warnOfNotices(&env, []connector.Record{{Key: "good"}, {Err: notice}, {Err: errEnd}})
	require.Equal(t, []connector.Record{{Key: "good"}, {Err: errEnd}}, kept)
	require.Equal(t, []error{notice}, warnings)
}
