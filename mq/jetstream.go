package mq

import (
	"context"
	"io"
	"slices"
	"strings"

	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/operation"
)

// jetStream is the part of the NATS listener that a migration from NATS uses.
type jetStream interface {
	DescribeJetStream() (*api.JetStream, error)
	CallJetStream(ctx context.Context, subject string, body []byte) ([]byte, error)
	SaveStream(ctx context.Context, name string, begin func(head []byte) error, content io.Writer) error
	SyncStreams(ctx context.Context) (*api.SyncedStreams, error)
}

// The prefixes of the subjects that a migration may send requests to.
var (
	jetStreamReads  = []string{"$JS.API.STREAM.NAMES", "$JS.API.STREAM.INFO.", "$JS.API.CONSUMER.LIST."}
	jetStreamWrites = []string{
		"$JS.API.STREAM.RESTORE.", "$JS.SNAPSHOT.RESTORE.", "$JS.API.STREAM.UPDATE.", "$JS.API.STREAM.DELETE.",
		"$JS.API.CONSUMER.CREATE.", "$JS.API.CONSUMER.PAUSE.",
	}
)

// natsMigration gives nekoq migrate the parts of this node's JetStream API that it needs to move streams.
type natsMigration struct {
	node
	nats *natsLink
}

func (m *natsMigration) jetStream() (jetStream, error) {
	n, err := m.nats.get()
	if err != nil {
		return nil, err
	}
	js, ok := n.(jetStream)
	if !ok {
		return nil, errs.New(errs.Unimplemented, "the NATS listener of this node has no JetStream")
	}
	return js, nil
}

func (m *natsMigration) describe(context.Context, *operation.Empty) (*api.JetStream, error) {
	js, err := m.jetStream()
	if err != nil {
		return nil, err
	}
	return js.DescribeJetStream()
}

func (m *natsMigration) read(ctx context.Context, req *api.JetStreamRequest) (*api.JetStreamData, error) {
	return m.call(ctx, req, jetStreamReads)
}

// write checks the token before each request, so that a command that was replaced cannot go on
// to delete the streams of its successor.
func (m *natsMigration) write(ctx context.Context, req *api.JetStreamRequest) (*api.JetStreamData, error) {
	view, err := m.view(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}
	record, err := migrationtable.Get(view, "nats")
	view.Release()
	if err != nil {
		return nil, err
	}

	if !record.InProgress() || record.Token != req.Token {
		return nil, errs.New(errs.StaleToken, "the migration from nats has ended, or another command has taken it over")
	}
	return m.call(ctx, req, jetStreamWrites)
}

func (m *natsMigration) call(ctx context.Context, req *api.JetStreamRequest, allowed []string) (*api.JetStreamData, error) {
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(req.Subject, prefix) }
	if !slices.ContainsFunc(allowed, hasPrefix) || strings.ContainsAny(req.Subject, " \t\r\n") {
		return nil, errs.Invalid("subject", req.Subject, "a subject that starts with one of "+strings.Join(allowed, ", "))
	}

	js, err := m.jetStream()
	if err != nil {
		return nil, err
	}
	data, err := js.CallJetStream(ctx, req.Subject, req.Data)
	if err != nil {
		return nil, err
	}
	return &api.JetStreamData{Data: data}, nil
}

func (m *natsMigration) export(ctx context.Context, req *api.ExportJetStreamRequest, send func(*api.JetStreamData) error) error {
	if req.Stream == "" || strings.ContainsAny(req.Stream, " \t\r\n.*>") {
		return errs.Invalid("stream", req.Stream, "the name of a stream")
	}

	js, err := m.jetStream()
	if err != nil {
		return err
	}
	return js.SaveStream(ctx, req.Stream, func([]byte) error { return nil }, chunkSender(send))
}

type chunkSender func(*api.JetStreamData) error

func (send chunkSender) Write(p []byte) (int, error) {
	return len(p), send(&api.JetStreamData{Data: slices.Clone(p)})
}

func (m *natsMigration) sync(ctx context.Context, _ *api.NATSRequest) (*api.SyncedStreams, error) {
	js, err := m.jetStream()
	if err != nil {
		return nil, err
	}
	return js.SyncStreams(ctx)
}
