package pipelines

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/table"
	"nekoq/services/errs"
)

func TestUnmetNeedsNameTheSettingsOfTheBuiltInRuntime(t *testing.T) {
	reason := func(n needs, builtIn bool) string {
		_, reason := (&plan{builtIn: builtIn}).choose(table.Holder{}, &definition{needs: n}, "ann")
		return errs.From(reason).Message
	}

	const connect = "no runtime has a directory; start one with nekoq connect --dir DIR"
	require.Equal(t, connect, reason(needs{files: true}, false))
	require.Equal(t, connect+", or restart the server with pipelines.runtime_dir set", reason(needs{files: true}, true))

	equipped := needs{labels: map[string]string{"zone": "eu"}, plugins: []string{"a", "b"}}
	require.Contains(t, reason(equipped, true), "with pipelines.runtime_labels and pipelines.runtime_plugins set")
}

func TestAFullRuntimeTakesTheTaskOfASmallOwner(t *testing.T) {
	holder := table.Holder{Runtime: "r1"}
	full := &candidate{Runtime: api.Runtime{Name: "r1"}, presence: connected, tasks: make([]api.Task, maxRuntimeTasks)}
	full.tasksByOwner.Add("shop", maxRuntimeTasks)
	p := &plan{candidates: map[table.Holder]*candidate{holder: full}}

	_, reason := p.choose(table.Holder{}, &definition{}, "shop")
	require.ErrorContains(t, reason, "on r1, user shop has 1,024 of 1,024")

	chosen, _ := p.choose(table.Holder{}, &definition{}, "pay")
	require.Same(t, full, chosen)
	require.True(t, full.keeps(&definition{}), "the small owner's task displaces none")
}

func TestProbesAreSharedByUser(t *testing.T) {
	l := &coordinator{}
	for range maxProbes {
		require.NoError(t, l.addProbe(&probe{user: "shop", bytes: maxProbeBytes / maxProbes}))
	}
	require.ErrorContains(t, l.addProbe(&probe{user: "shop"}), "user shop has 64 of 64")
	require.NoError(t, l.addProbe(&probe{user: "pay", bytes: 1000}))
}
