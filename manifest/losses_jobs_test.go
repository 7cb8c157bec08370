package manifest

import (
	"testing"

	"github.com/stretchr/testify/require"

	jobs "nekoq/scheduling/api"
)

func TestOnlyAStricterMisfireMayDropMore(t *testing.T) {
	misfire := func(policy string, applyToWaiting bool) jobs.Misfire {
		return jobs.Misfire{Policy: policy, ApplyToWaiting: &applyToWaiting}
	}

	for name, c := range map[string]struct {
		was, now jobs.Misfire
		want     bool
	}{
		"unchanged":               {misfire("skip", true), misfire("skip", true), false},
		"a stricter policy":       {misfire("once", true), misfire("skip", true), true},
		"only for outages":        {misfire("once", false), misfire("skip", false), false},
		"now for waiting runs":    {misfire("", false), misfire("", true), true},
		"all for waiting runs":    {misfire("all", false), misfire("all", true), false},
		"no longer for such runs": {misfire("skip", true), misfire("skip", false), false},
	} {
		require.Equal(t, c.want, mayDropMore(c.was, c.now), name)
	}
}
