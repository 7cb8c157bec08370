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

func TestPrefetchIsUnsafeUnlessTheNodeSaysOtherwise(t *testing.T) {
	for _, noPrefetch := range []bool{false, true} {
		sent := Taken{Messages: []Message{{AMQPProperties: []byte("amqp")}, {}}, NoPrefetch: noPrefetch}
		encoded := sent.Append(nil)

		var received Taken
		require.NoError(t, received.Decode(encoded))
		require.Equal(t, noPrefetch, received.NoPrefetch)

		// A node of 0.7.0 sends neither the flag nor the empty properties of the last message.
		require.NoError(t, received.Decode(encoded[:len(encoded)-2]))
		require.True(t, received.NoPrefetch)
		require.Equal(t, "amqp", string(received.Messages[0].AMQPProperties))
	}
}
