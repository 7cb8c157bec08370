package numgen

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/numgen/api"
	"nekoq/numgen/idgen"
)

func TestWarningsOfLayouts(t *testing.T) {
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		options api.Options
		want    string
	}{
		"default":                 {},
		"Twitter":                 {options: api.Options{Epoch: "2010-11-04T01:42:54.657Z"}},
		"Sonyflake's replacement": {options: api.Options{Epoch: "2014-09-01T00:00:00Z"}},
		"Sonyflake":               {api.Options{Epoch: "2014-09-01T00:00:00Z", TimeBits: 39, WorkerBits: 16, SequenceBits: 8}, "Sonyflake"},
		"Sonyflake by position":   {api.Options{Epoch: "2025-01-01T00:00:00Z", TimeBits: 39, WorkerBits: 8, SequenceBits: 16}, "Sonyflake"},
		"few time bits":           {api.Options{Epoch: "2014-09-01T00:00:00Z", TimeBits: 39}, "end on 2032-02-01"},
		"bits meant for seconds":  {api.Options{Epoch: "2026-12-31T00:00:00Z", TimeBits: 32}, "end on 2027-02-18"},
	} {
		warning := withWarning(api.Generator{Kind: "snowflake", Options: c.options}, now).Warning
		if c.want == "" {
			require.Empty(t, warning, name)
		} else {
			require.Contains(t, warning, c.want, name)
		}
	}
	require.Empty(t, withWarning(api.Generator{Kind: "sequence"}, now).Warning)
}

func TestALayoutThatHasEndedIsInvalid(t *testing.T) {
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	ended, err := api.Options{TimeBits: 38, WorkerBits: 13}.Layout(idgen.Snowflake, 0)
	require.NoError(t, err)
	require.ErrorContains(t, ended.Check(now.UnixMilli()), "from 2018-03-21 have run out since 2026-12-06")
}
