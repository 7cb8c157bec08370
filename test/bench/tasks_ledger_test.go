package main

import (
	"encoding/binary"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTaskLedgerAcceptsEachTaskOnce(t *testing.T) {
	for name, c := range map[string]struct {
		handled []float64 // after tasks 0 and 1, which were checked before
		want    string
	}{
		"reordered":       {[]float64{4, 2, 3}, ""},
		"lost":            {[]float64{2, 4}, "3 tasks were enqueued, and 2 handled"},
		"repeated":        {[]float64{2, 3, 4, 4}, "3 tasks were enqueued, and 4 handled"},
		"lost, repeated":  {[]float64{2, 3, 3}, "task 3 was handled twice"},
		"of earlier runs": {[]float64{2, 3, 1}, "task 1 was handled twice"},
		"never enqueued":  {[]float64{2, 3, 5}, "task 5 was handled twice, or never enqueued"},
	} {
		t.Run(name, func(t *testing.T) {
			tasks := []handledTask{{Number: 0}, {Number: 1}}
			for _, number := range c.handled {
				tasks = append(tasks, handledTask{Number: number})
			}
			content, err := binary.Append(nil, binary.LittleEndian, tasks)
			require.NoError(t, err)
			ledger := taskLedger{path: filepath.Join(t.TempDir(), "ledger"), checked: 2}
			require.NoError(t, os.WriteFile(ledger.path, content, 0o600))

			taken, err := ledger.take(3)
			if c.want != "" {
				require.ErrorContains(t, err, c.want)
				return
			}
			require.NoError(t, err)
			require.Equal(t, tasks[2:], taken)
		})
	}
}

func TestTaskBodyHasTheSizeAndManyFields(t *testing.T) {
	for _, size := range []int{smallTask, 201, 333, 4096, 64 << 10, 1_000_000} {
		body := taskBody(size)
		require.InDelta(t, size, len(body)+clientFieldBytes, 1)

		var order struct{ Items []map[string]any }
		require.NoError(t, json.Unmarshal(body, &order))
		require.GreaterOrEqual(t, len(order.Items), (size-smallTask)/130)
	}
}
