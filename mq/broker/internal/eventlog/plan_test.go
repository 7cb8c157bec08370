package eventlog

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

func TestDefaultsOfTheServerAreNoChanges(t *testing.T) {
	stored := jetstream.StreamConfig{
		MaxMsgs:    -1,
		MaxBytes:   -1,
		Replicas:   3,
		FirstSeq:   1 << 40,
		Duplicates: time.Minute,
		Metadata:   map[string]string{keepAgeKey: "1m"},
	}
	logs := New(t.Context(), Deps{})
	require.Empty(t, logs.compare(stored, jetstream.StreamConfig{MaxAge: time.Minute}))

	changes := logs.compare(stored, jetstream.StreamConfig{MaxAge: time.Minute, MaxMsgs: 5})
	require.Len(t, changes, 1)
	require.Equal(t, "stream.max_msgs", changes[0].Path)
}

func TestUpdatesThatJetStreamWouldReject(t *testing.T) {
	type config = jetstream.StreamConfig
	require.NoError(t, checkUpdate(&config{Retention: jetstream.InterestPolicy}, &config{}))
	require.ErrorContains(t, checkUpdate(&config{Retention: jetstream.WorkQueuePolicy}, &config{}), "retention")
	require.ErrorContains(t, checkUpdate(&config{Sealed: true}, &config{}), "sealed")
	require.ErrorContains(t, checkUpdate(&config{}, &config{MaxAge: time.Millisecond}), "keep_age")
}
