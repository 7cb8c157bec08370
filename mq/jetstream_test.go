package mq

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

// recordingJetStream is a NATS listener that records the subjects of its requests.
type recordingJetStream struct {
	Network
	jetStream
	subjects []string
}

func (r *recordingJetStream) CallJetStream(_ context.Context, subject string, _ []byte) ([]byte, error) {
	r.subjects = append(r.subjects, subject)
	return nil, nil
}

func TestNATSMigrationWritesOnlyWithTheCurrentToken(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const deletion = "$JS.API.STREAM.DELETE.orders"
		n := startNode(t)
		listener := &recordingJetStream{}
		m := &natsMigration{node: n.node, nats: linkTo(listener)}
		replaced := n.beginMigration("nats")
		current := n.beginMigration("nats")

		_, err := m.read(t.Context(), &api.JetStreamRequest{Subject: deletion})
		require.Equal(t, errs.InvalidArgument, errs.CodeOf(err))
		_, err = m.write(t.Context(), &api.JetStreamRequest{Subject: deletion, Token: replaced})
		require.Equal(t, errs.StaleToken, errs.CodeOf(err))
		require.Empty(t, listener.subjects)

		_, err = m.write(t.Context(), &api.JetStreamRequest{Subject: deletion, Token: current})
		require.NoError(t, err)
		require.Equal(t, []string{deletion}, listener.subjects)
	})
}
