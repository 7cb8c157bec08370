package nats

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/natsserver"
	"nekoq/services/errs"
)

const (
	maxStreams   = 10_000
	maxConsumers = 50_000 // of one stream
)

// jetStream calls the JetStream API of the source or of NekoQ. The client in nats.go needs a NATS connection,
// and does not report that a list is incomplete.
type jetStream struct {
	side    string // for errors
	request natsserver.Requester
}

// stream is a stream with its consumers, by name.
type stream struct {
	server.StreamInfo
	consumers map[string]*server.ConsumerInfo
}

func (j jetStream) call(ctx context.Context, method string, req, resp any) error {
	return j.wrap(j.request.Call(ctx, method, req, resp), method)
}

// wrap gives a code to the error of a step.
func (j jetStream) wrap(err error, step string) error {
	if _, isCoded := errors.AsType[*errs.Error](err); err == nil || isCoded || errors.Is(err, context.Canceled) {
		return err
	}

	code := errs.Unavailable
	switch response, isResponse := errors.AsType[*server.ApiError](err); {
	case errors.Is(err, nats.ErrNoResponders), server.IsNatsErr(err, server.JSNotEnabledErr, server.JSNotEnabledForAccountErr):
		return errs.New(code, "%s has no JetStream for this user's account; only streams need a migration", j.side)
	case !isResponse, response.Code == http.StatusServiceUnavailable,
		server.IsNatsErr(err, server.JSStreamOfflineErr, server.JSConsumerOfflineErr, server.JSClusterNoPeersErrF,
			server.JSStreamSnapshotErrF, server.JSStreamNameExistRestoreFailedErr, server.JSStreamAssignmentErrF):
	case response.Code == http.StatusNotFound:
		code = errs.NotFound
	default:
		code = errs.FailedPrecond
	}
	return errs.New(code, "%s: %s: %v", j.side, step, err).Wrap(err)
}

func (j jetStream) streamNames(ctx context.Context) (names []string, err error) {
	for {
		var page server.JSApiStreamNamesResponse
		if err := j.call(ctx, "STREAM.NAMES", server.ApiPagedRequest{Offset: len(names)}, &page); err != nil {
			return nil, err
		}
		if page.Total > maxStreams {
			return nil, errs.New(errs.FailedPrecond, "%s has %d streams, and the limit is %d; delete some", j.side, page.Total, maxStreams)
		}

		if names = append(names, page.Streams...); len(names) >= page.Total || len(page.Streams) == 0 {
			slices.Sort(names)
			return slices.Compact(names), nil
		}
	}
}

func (j jetStream) streamInfo(ctx context.Context, name string) (info server.StreamInfo, err error) {
	if err := j.call(ctx, "STREAM.INFO."+name, nil, &info); err != nil {
		return info, err
	}
	if lacksLeader(info.Cluster) {
		return info, errs.New(errs.Unavailable, "%s: stream %q has no leader", j.side, name)
	}
	return info, nil
}

func lacksLeader(c *server.ClusterInfo) bool { return c != nil && c.Leader == "" }

// stream reads a stream and all its consumers, or fails.
func (j jetStream) stream(ctx context.Context, name string) (*stream, error) {
	info, err := j.streamInfo(ctx, name)
	if err != nil {
		return nil, err
	}
	s := &stream{StreamInfo: info, consumers: map[string]*server.ConsumerInfo{}}

	for offset := 0; ; {
		page, err := j.consumerPage(ctx, name, offset)
		if err != nil {
			return nil, err
		}
		for _, c := range page.Consumers {
			if c == nil || c.Config == nil {
				return nil, errs.New(errs.Unavailable, "%s: a consumer of stream %q has no configuration", j.side, name)
			}
			s.consumers[c.Name] = c
		}

		if offset += len(page.Consumers); offset >= page.Total || len(page.Consumers) == 0 {
			return s, nil
		}
	}
}

func (j jetStream) consumerPage(ctx context.Context, stream string, offset int) (page server.JSApiConsumerListResponse, err error) {
	if err := j.call(ctx, "CONSUMER.LIST."+stream, server.ApiPagedRequest{Offset: offset}, &page); err != nil {
		return page, err
	}

	if page.Total > maxConsumers {
		return page, errs.New(errs.FailedPrecond, "%s: stream %q has %d consumers, and the limit is %d; delete some",
			j.side, stream, page.Total, maxConsumers)
	}
	if missing := slices.AppendSeq(page.Missing, maps.Keys(page.Offline)); len(missing) > 0 {
		return page, errs.New(errs.Unavailable, "%s: these consumers of stream %q do not respond: %.500s", j.side, stream, strings.Join(missing, ", "))
	}
	return page, nil
}

// streams reads all streams, or fails. It asks for each, because JetStream's own list omits unavailable ones.
func (j jetStream) streams(ctx context.Context) (map[string]*stream, error) {
	names, err := j.streamNames(ctx)
	if err != nil {
		return nil, err
	}

	all := map[string]*stream{}
	for _, name := range names {
		s, err := j.stream(ctx, name)
		if errs.Has(err, errs.NotFound) {
			err = j.checkDeleted(ctx, name)
		}
		if err != nil {
			return nil, err
		}
		if s != nil {
			all[name] = s
		}
	}
	return all, nil
}

// checkDeleted confirms a "not found", which a cluster also returns for a stream that is not loaded yet.
func (j jetStream) checkDeleted(ctx context.Context, name string) error {
	names, err := j.streamNames(ctx)
	if err == nil && slices.Contains(names, name) {
		return errs.New(errs.Unavailable, "%s: stream %q is listed, but cannot be read", j.side, name)
	}
	return err
}

// pause pauses a consumer, if it still exists. Without a time, it resumes it.
func (j jetStream) pause(ctx context.Context, c *server.ConsumerInfo, until *time.Time) error {
	var req server.JSApiConsumerPauseRequest
	if until != nil {
		req.PauseUntil = *until
	}
	return migrate.IgnoreNotFound(j.call(ctx, "CONSUMER.PAUSE."+c.Stream+"."+c.Name, req, nil))
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
