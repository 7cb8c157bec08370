package api_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
)

func TestSeekAlwaysSaysWhetherItSkips(t *testing.T) {
	encoded, err := json.Marshal(&api.SeekRequest{Queue: "work", Topic: "orders"})
	require.NoError(t, err)
	require.Contains(t, string(encoded), `"skip":false`)
}
