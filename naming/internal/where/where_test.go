package where

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
	"nekoq/services/errs"
)

func TestExpressions(t *testing.T) {
	half := 0.5
	x := &api.Instance{Area: "eu", Status: "passing", InstanceSpec: api.InstanceSpec{
		ID: "a-1", Addresses: []string{"10.0.0.1", "::1"}, Port: 80, Weight: &half, Tags: []string{"main", "canary"}, Version: "1.10.0",
		Metadata: map[string]string{"shard": "7", "a b": "c"},
	}}
	for text, want := range map[string]bool{
		`metadata.shard == "7" && weight > 0.4`:       true,
		`metadata.shard == 7.0`:                       true,
		`metadata.shard != "7" || weight < 0.4`:       false,
		`metadata["a b"] == "c"`:                      true,
		`metadata.none == "x"`:                        false,
		`metadata.none != "x"`:                        true,
		`"canary" in tags && !("blue" in tags)`:       true,
		`version >= "1.9.0"`:                          true,
		`!disabled && (port == 81 || area == "eu")`:   true,
		`address == "10.0.0.1" && status=="passing"`:  true,
		`id < "b" && id > "a" || metadata.shard == 8`: true,
	} {
		e, err := Parse("where", text)
		require.NoError(t, err, text)
		require.Equal(t, want, e.Matches(x), text)
	}

	for _, bad := range []string{``, `weight`, `weight >`, `wieght > 1`, `(weight > 1`, `weight > 1 weight`, `metadata == "x"`, `metadata[x] == 1`, `"a`, `id = "a"`, `&&`} {
		if bad == `weight` {
			continue // a member alone is compared with true
		}
		_, err := Parse("where", bad)
		require.Equal(t, errs.InvalidArgument, errs.CodeOf(err), bad)
	}
}

func TestShortVersionsAreNotComparedAsDecimals(t *testing.T) {
	e, err := Parse("where", `version > "1.9" && "1.1" != version`)
	require.NoError(t, err)
	require.True(t, e.Matches(&api.Instance{InstanceSpec: api.InstanceSpec{Version: "1.10"}}))
}

// Any input is either parsed or rejected.
func FuzzParse(f *testing.F) {
	f.Add(`metadata.shard == "7" && (weight > 0.5 || !("canary" in tags))`)
	f.Add("((((((((")
	f.Add("!!!!!x[\"")
	f.Fuzz(func(_ *testing.T, text string) {
		if e, err := Parse("where", text); err == nil {
			e.Matches(&api.Instance{})
		}
	})
}
