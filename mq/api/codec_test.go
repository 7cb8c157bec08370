package api

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestADistantDeliveryTimeStaysOnItsSideOfThePresent(t *testing.T) {
	for year, want := range map[int]int{1500: 1970, 2100: 2100, 2300: 2262, 9999: 2262} {
		sent := PublishRequest{Topic: "reminders", At: time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)}
		var received PublishRequest
		require.NoError(t, received.Decode(sent.Append(nil)))
		require.Equal(t, want, received.At.Year(), "sent in %d", year)
	}
}
