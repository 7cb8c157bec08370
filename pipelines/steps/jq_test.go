package steps

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/itchyny/gojq"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
)

// chainCalling returns a chain whose jq program is one call of the built-in function f.
func chainCalling(t *testing.T, f func()) *Chain {
	t.Helper()
	query, err := gojq.Parse("f")
	require.NoError(t, err)
	code, err := gojq.Compile(query, gojq.WithFunction("f", 0, 0, func(any, []any) any { f(); return 1 }))
	require.NoError(t, err)
	return &Chain{stages: []stage{{steps: []step{{field: "steps[0].jq", apply: jqStep(code)}}}}}
}

func TestJQTimesOutInsideABuiltInFunction(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		release := make(chan struct{})
		c := chainCalling(t, func() { calls.Add(1); <-release })
		in := samples(t, `1`, `2`, `3`)

		out, consumed, _, err := c.Run(t.Context(), in)
		require.NoError(t, err)
		require.Equal(t, 1, consumed, "the failure is reported without waiting for the rest of the batch")
		require.ErrorContains(t, out[0].Err, "ran for more than 1s")

		// The next record waits for the abandoned run, but the task can stop.
		stopped, stop := context.WithCancel(t.Context())
		stop()
		_, _, _, err = c.Run(stopped, in[1:])
		require.ErrorIs(t, err, context.Canceled)
		require.LessOrEqual(t, calls.Load(), int32(1))

		close(release)
		out, consumed, _, err = c.Run(t.Context(), in[1:])
		require.NoError(t, err)
		require.Equal(t, 2, consumed)
		require.NoError(t, out[1].Err)
	})
}

func TestJQPanicMakesABadRecord(t *testing.T) {
	out, _, _, err := chainCalling(t, func() { panic("defect") }).Run(t.Context(), samples(t, `1`))
	require.NoError(t, err)
	require.ErrorContains(t, out[0].Err, "the program crashed: defect")
}

// The programs run without jqTimeout, which a slow machine could reach before the size limit.
func TestHugeValuesAreNotEncoded(t *testing.T) {
	for program, want := range map[string]string{
		`"a" * 1e6 | [., ., .] | [., ., .]`:                  "larger than the limit",
		`reduce range(60) as $i ("a" * 1e5; [., .]) | error`: "cannot be shown: the data is larger than the limit",
	} {
		query, err := gojq.Parse(program)
		require.NoError(t, err)
		code, err := gojq.Compile(query)
		require.NoError(t, err)

		_, err = runJQ(t.Context(), code, nil)
		require.ErrorContains(t, err, want)
	}
}
