package pipelines

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/internal/table"
	"nekoq/services/errs"
)

func TestUnmetNeedsNameTheSettingsOfTheBuiltInRuntime(t *testing.T) {
	reason := func(n needs, builtIn bool) string {
		_, reason := (&plan{builtIn: builtIn}).choose(table.Holder{}, &definition{needs: n})
		return errs.From(reason).Message
	}

	const connect = "no runtime has a directory; start one with nekoq connect --dir DIR"
	require.Equal(t, connect, reason(needs{files: true}, false))
	require.Equal(t, connect+", or restart the server with pipelines.runtime_dir set", reason(needs{files: true}, true))

	equipped := needs{labels: map[string]string{"zone": "eu"}, plugins: []string{"a", "b"}}
	require.Contains(t, reason(equipped, true), "with pipelines.runtime_labels and pipelines.runtime_plugins set")
}

func TestUnmetNeedsBlameNoVersionWithoutARuntime(t *testing.T) {
	_, reason := (&plan{}).choose(table.Holder{}, &definition{needs: needs{feature: schemaFeature}})
	require.ErrorContains(t, reason, "no runtime is connected")
}
