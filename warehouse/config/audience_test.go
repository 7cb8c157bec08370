package config

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/warehouse/config/api"
)

func canariesWith(rules ...api.Rule) (canaries []canary) {
	for i, rule := range rules {
		canaries = append(canaries, canary{Gray: &api.Gray{Rule: rule}, salt: fmt.Sprint(i)})
	}
	return canaries
}

func TestAudiences(t *testing.T) {
	track := func(values ...string) api.Rule { return api.Rule{Labels: map[string][]string{"track": values}} }
	ips := func(ranges ...string) api.Rule { return api.Rule{IPs: ranges} }

	for name, c := range map[string]struct {
		rules []api.Rule
		want  []audience
	}{
		"no canary":         {nil, []audience{{}}},
		"the same label":    {[]api.Rule{track("a"), track("a")}, []audience{{0, 0}, {1, 1}}},
		"exclusive labels":  {[]api.Rule{track("a"), track("b")}, []audience{{0, 0}, {0, 1}, {1, 0}}},
		"a wider label":     {[]api.Rule{track("a", "b"), track("b")}, []audience{{0, 0}, {1, 0}, {1, 1}}},
		"nested ranges":     {[]api.Rule{ips("10.0.0.0/8"), ips("10.0.0.0/16")}, []audience{{0, 0}, {1, 0}, {1, 1}}},
		"two percentages":   {[]api.Rule{{Percent: 5}, {Percent: 5}}, []audience{{0, 0}, {0, 1}, {1, 0}, {1, 1}}},
		"a hundred percent": {[]api.Rule{{Percent: 100}, track("a")}, []audience{{1, 0}, {1, 1}}},
	} {
		require.Equal(t, c.want, audiencesOf(canariesWith(c.rules...)), name)
	}
}

func TestTooManyAudiencesLeaveEachCanaryAlone(t *testing.T) {
	rules := make([]api.Rule, 20)
	for i := range rules {
		rules[i].Percent = 5
	}

	audiences := audiencesOf(canariesWith(rules...))
	require.Len(t, audiences, len(rules)+1)
	require.Equal(t, 1, audiences[len(rules)].size())
}
