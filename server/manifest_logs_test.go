package server_test

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq"
	mqapi "nekoq/mq/api"
	"nekoq/mq/broker"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/testkit/wait"
)

// logManifests applies manifests to a LocalSwitch with NATS.
type logManifests struct {
	manifests
	app *server.App
	js  jetstream.JetStream
}

func newLogManifests(t *testing.T) logManifests {
	sw, _ := startSwitch(t, t.TempDir(), nil)
	js, disconnect := jetStream(t, sw)
	t.Cleanup(disconnect)
	return logManifests{manifests{t, connectInProcess(t, sw.App(), client.Config{Timeout: wait.Timeout})}, sw.App(), js}
}

// frozenStreams fails every change of a stream.
type frozenStreams struct {
	*broker.Door
	err error
}

func (f frozenStreams) SetLog(context.Context, *mqapi.Topic) error { return f.err }
func (f frozenStreams) DeleteLog(context.Context, string) error    { return f.err }

// interrupt ends an apply after its commit, as a crash would.
func (m logManifests) interrupt(text string, options applyOptions) {
	m.t.Helper()
	service, listener := server.Find[*mq.Service](m.app), server.Find[*broker.Door](m.app)
	service.Attach(frozenStreams{listener, errs.New(errs.Internal, "interrupted")})
	defer service.Attach(listener)
	_, err := m.try(text, options)
	require.ErrorContains(m.t, err, "the manifest was applied")
}

// converges checks that a dry run and an apply report the changes, and that none remains.
func (m logManifests) converges(text string, options applyOptions, changes ...string) {
	m.t.Helper()
	dryRun := options
	dryRun.DryRun = true
	assert.Equal(m.t, changes, m.apply(text, dryRun))
	assert.Equal(m.t, changes, m.apply(text, options))
	assert.Empty(m.t, m.apply(text, dryRun))
}

func (m logManifests) streamConfig(name string) jetstream.StreamConfig {
	m.t.Helper()
	stream, err := m.js.Stream(wait.Context(m.t), name)
	require.NoError(m.t, err)
	return stream.CachedInfo().Config
}

func TestManifestFindsDriftInTheStreamsOfEventLogs(t *testing.T) {
	m := newLogManifests(t)
	const limited = "topics: [{name: a, kind: log, description: A, keep_age: 1m, keep_bytes: 5000, keep_messages: 7, max_message_bytes: 900}]"
	m.interrupt(limited, applyOptions{})
	m.converges(limited, applyOptions{}, "changed topics/a stream.name")

	const unlimited = "topics: [{name: a, kind: log}]"
	m.interrupt(unlimited, applyOptions{})
	m.converges(unlimited, applyOptions{},
		"changed topics/a stream.description stream.duplicate_window stream.max_age stream.max_bytes stream.max_msg_size stream.max_msgs")

	edited := m.streamConfig("a")
	edited.MaxMsgsPerSubject, edited.Duplicates, edited.Metadata["team"] = 1, time.Second, "kept"
	_, err := m.js.UpdateStream(wait.Context(t), edited)
	require.NoError(t, err)
	m.converges(unlimited, applyOptions{}, "changed topics/a stream.duplicate_window stream.max_msgs_per_subject")

	m.converges("topics: [{name: a, kind: log, keep_messages: 9}]", applyOptions{}, "changed topics/a keep_messages")
	assert.EqualValues(t, 9, m.streamConfig("a").MaxMsgs)

	_, err = m.js.CreateStream(wait.Context(t), jetstream.StreamConfig{Name: "own"})
	require.NoError(t, err)
	m.converges("topics: [{name: own, kind: log, keep_messages: 9}]", applyOptions{}, "created topics/own stream.max_msgs stream.subjects")
}

func TestManifestCompletesThePruningOfEventLogs(t *testing.T) {
	m := newLogManifests(t)
	const none, otherSet = "{set: shop}", "{set: other}"
	prune := applyOptions{Prune: true, Force: true}
	m.apply("{set: shop, topics: [{name: a, kind: log}, {name: plain, kind: log}, {name: reused, kind: log}, {name: back, kind: log}]}", prune)
	m.interrupt(none, prune)
	m.apply("{set: other, topics: [{name: plain}, {name: back, kind: log}]}", applyOptions{})
	_, err := m.js.UpdateStream(wait.Context(t), jetstream.StreamConfig{Name: "reused", Subjects: []string{"own"}})
	require.NoError(t, err)

	m.rejects(none, applyOptions{Prune: true}, "has left the stream")
	assert.Equal(t, "a", m.streamConfig("a").Name)
	m.converges(none, prune, "deleted topics/a", "changed topics/plain")
	for _, name := range []string{"a", "plain"} {
		_, err = m.js.Stream(wait.Context(t), name)
		require.ErrorIs(t, err, jetstream.ErrStreamNotFound)
	}
	assert.Equal(t, "reused", m.streamConfig("reused").Name)
	assert.Equal(t, "back", m.streamConfig("back").Name)

	// A completed deletion leaves no claim on the name.
	m.converges(otherSet, prune, "deleted topics/back", "deleted topics/plain")
	_, err = m.js.CreateStream(wait.Context(t), jetstream.StreamConfig{Name: "back", Subjects: []string{"back", "back.>"}})
	require.NoError(t, err)
	m.converges(otherSet, prune)
	assert.Equal(t, "back", m.streamConfig("back").Name)
}

func TestManifestRevertsAnEventLogThatIsRejectedAfterTheCommit(t *testing.T) {
	m := newLogManifests(t)
	m.apply("topics: [{name: a, kind: log}]", applyOptions{})
	server.Find[*mq.Service](m.app).Attach(frozenStreams{server.Find[*broker.Door](m.app), errs.New(errs.FailedPrecond, "rejected")})
	m.rejects("topics: [{name: a, kind: log, keep_messages: 1}, {name: b, kind: log}]", applyOptions{}, `event log "a" was not set`)
}
