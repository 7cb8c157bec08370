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

func (s *Service) jetStream() (jetStream, error) {
	n, err := s.nats.get()
	if err != nil {
		return nil, err
	}
	js, ok := n.(jetStream)
	if !ok {
		return nil, errs.New(errs.Unimplemented, "the NATS listener of this node has no JetStream")
	}
	return js, nil
}

func (s *Service) getJetStream(context.Context, *operation.Empty) (*api.JetStream, error) {
	js, err := s.jetStream()
	if err != nil {
		return nil, err
	}
	return js.DescribeJetStream()
}

func (s *Service) readJetStream(ctx context.Context, req *api.JetStreamRequest) (*api.JetStreamData, error) {
	return s.callJetStream(ctx, req, jetStreamReads)
}

// importJetStream checks the token before each request, so that a command that was replaced cannot go on
// to delete the streams of its successor.
func (s *Service) importJetStream(ctx context.Context, req *api.JetStreamRequest) (*api.JetStreamData, error) {
	view, err := s.view(ctx, false /* stale */)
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
	return s.callJetStream(ctx, req, jetStreamWrites)
}

func (s *Service) callJetStream(ctx context.Context, req *api.JetStreamRequest, allowed []string) (*api.JetStreamData, error) {
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(req.Subject, prefix) }
	if !slices.ContainsFunc(allowed, hasPrefix) || strings.ContainsAny(req.Subject, " \t\r\n") {
		return nil, errs.Invalid("subject", req.Subject, "a subject that starts with one of "+strings.Join(allowed, ", "))
	}

	js, err := s.jetStream()
	if err != nil {
		return nil, err
	}
	data, err := js.CallJetStream(ctx, req.Subject, req.Data)
	if err != nil {
		return nil, err
	}
	return &api.JetStreamData{Data: data}, nil
}

func (s *Service) exportJetStream(ctx context.Context, req *api.ExportJetStreamRequest, send func(*api.JetStreamData) error) error {
	if req.Stream == "" || strings.ContainsAny(req.Stream, " \t\r\n.*>") {
		return errs.Invalid("stream", req.Stream, "the name of a stream")
	}

	js, err := s.jetStream()
	if err != nil {
		return err
	}
	return js.SaveStream(ctx, req.Stream, func([]byte) error { return nil }, chunkSender(send))
}

type chunkSender func(*api.JetStreamData) error

func (send chunkSender) Write(p []byte) (int, error) {
	return len(p), send(&api.JetStreamData{Data: slices.Clone(p)})
}

func (s *Service) syncJetStream(ctx context.Context, _ *api.NATSRequest) (*api.SyncedStreams, error) {
	js, err := s.jetStream()
	if err != nil {
		return nil, err
	}
	return js.SyncStreams(ctx)
}
