package numgen_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/numgen"
	"nekoq/numgen/api"
	"nekoq/numgen/numgentest"
	"nekoq/services/errs"
	"nekoq/services/testkit/fakeclock"
)

func TestAStartWithAResetMustSayWhichPeriodsItMeans(t *testing.T) {
	clk := fakeclock.New(time.Date(2030, time.December, 31, 12, 0, 0, 0, time.UTC))
	svc, _ := numgentest.Start(t, numgentest.Local(t, clk), clk, numgen.DefaultConfig())
	create := func(name string, o api.Options) (*api.Generator, error) {
		o.Template = "{yyyy}-{n}"
		g, _, err := svc.Create(t.Context(), api.CreateRequest{Name: name, Kind: "format", Options: o})
		return g, err
	}
	requireNext := func(name, want string) {
		t.Helper()
		ids, err := svc.IDs(t.Context(), name, 1)
		require.NoError(t, err)
		require.Equal(t, []string{want}, ids)
	}

	for want, o := range map[string]api.Options{
		"nekoq id set wrong --next 735": {Reset: "year", Start: 735},
		"without a reset":               {PeriodStart: 735},
		"no value with period_start":    {Reset: "year", Start: 735, PeriodStart: 100},
		"1 or more":                     {Reset: "year", PeriodStart: -1},
	} {
		_, err := create("wrong", o)
		require.Equal(t, errs.InvalidArgument, errs.CodeOf(err), want)
		require.ErrorContains(t, err, want)
	}

	_, err := create("once", api.Options{Reset: "year", Start: 1})
	require.NoError(t, err)
	_, err = svc.Set(t.Context(), api.SetRequest{Name: "once", Next: 735})
	require.NoError(t, err)

	always, err := create("always", api.Options{Reset: "year", PeriodStart: 735})
	require.NoError(t, err)
	_, err = create("always", api.Options{Reset: "year", Start: 735})
	require.NoError(t, err, "a request that changes nothing is not judged")
	_, err = create("copy", always.Options)
	require.NoError(t, err, "the options of a generator create it elsewhere")

	requireNext("once", "2030-735")
	requireNext("always", "2030-735")
	clk.Advance(24 * time.Hour)
	requireNext("once", "2031-1")
	requireNext("always", "2031-735")
}
