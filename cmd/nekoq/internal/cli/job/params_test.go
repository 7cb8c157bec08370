package job

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParamsReachTheEnvironmentUnchanged(t *testing.T) {
	environ, err := paramsEnviron(map[string]string{"dry-run": "", "order.json": `{"z":9007199254740993,"a":1.10}`})
	require.NoError(t, err)
	require.Equal(t, []string{"NEKOQ_PARAM_DRY_RUN=", `NEKOQ_PARAM_ORDER_JSON={"z":9007199254740993,"a":1.10}`}, environ)
}

func TestParamsThatShareAVariableMustAgree(t *testing.T) {
	_, err := paramsEnviron(map[string]string{"dry-run": "yes", "DRY_RUN": "no"})
	require.ErrorContains(t, err, `"DRY_RUN" and "dry-run" have different values, but both become NEKOQ_PARAM_DRY_RUN`)

	environ, err := paramsEnviron(map[string]string{"dry-run": "yes", "DRY_RUN": "yes"})
	require.NoError(t, err)
	require.Contains(t, environ, "NEKOQ_PARAM_DRY_RUN=yes")
}
