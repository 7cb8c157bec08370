package check

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
)

func TestOldStatusChangesAreForgotten(t *testing.T) {
	var j Debouncer
	for i := range 100 {
		j.Add(&api.Check{}, time.Unix(int64(i)*3600, 0), []string{api.Passing, api.Warning}[i%2], "")
	}
	require.Equal(t, 1, len(j.changes))
}
