package mqtt

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/mq/internal/mqttlink"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
)

func TestTopicOfAQueuedMessage(t *testing.T) {
	qos := api.Header{Name: mqttlink.QoSHeader, Value: "1"}
	origin := api.Header{Name: mqttlink.OriginHeader, Value: (&mqttlink.Origin{Topic: "t/a b/%20"}).Header()}

	for want, in := range map[string]api.Message{
		// Keys that only AMQP allows.
		"t/Living Room/set": {Topic: "t", Key: "Living Room.set"},
		"t/a//*/%23":        {Topic: "t", Key: "a..*.#"},
		"t/%FF":             {Topic: "t", Key: "\xff"},

		// From a stream with other subjects than its name.
		"other/a b": {Topic: "t", Key: "other.a%20b", Headers: api.Headers{{Name: stored.SubjectHeader, Value: "other.a%20b"}}},

		// As cluster version 4 has stored them.
		"t/a%20b":     {Topic: "t", Key: "a%20b", Headers: api.Headers{qos}},
		"t/a b/%20":   {Topic: "t", Key: "a%20b.%20", Headers: api.Headers{qos, origin}},
		"a%2Eb%20c/k": {Topic: "a.b c", Key: "k"},
	} {
		m, _ := foreignMessage(subjectOfQueued(&topology.Topic{}, &in), in.Headers, nil)
		require.Equal(t, want, m.Topic)
	}
}

func TestAnExpiryBeyondTheRangeOfMQTTIsItsLargest(t *testing.T) {
	const now = 1_800_000_000_000
	require.EqualValues(t, uint32(math.MaxUint32), secondsUntil(now+(math.MaxUint32+2)*1000, now))
}
