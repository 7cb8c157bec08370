package etcd

import (
	"context"
	"errors"
	"io"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nekoq/internal/wake"
	"nekoq/services/errs"
)

// batchBytes is the size at which a batch of events takes no further response.
const batchBytes = 1 << 20

// watch receives every revision of all keys, whole and in order. It never reconnects, because the source
// may have been restored in between. errs.Compacted means that the next revision cannot be had.
type watch struct {
	cluster  *cluster
	revision int64 // of the last event that was returned
	close    context.CancelFunc

	responses chan []*mvccpb.Event
	ended     chan struct{}
	err       error // set before ended is closed
}

// watch starts a watch that outlives ctx.
func (c *cluster) watch(ctx context.Context, after int64) (*watch, error) {
	// This renews the token, which a stream cannot.
	if _, err := c.revision(ctx); err != nil {
		return nil, err
	}

	streamCtx, cancel := context.WithCancel(c.withToken(context.WithoutCancel(ctx)))
	stream, err := pb.NewWatchClient(c.conn).Watch(streamCtx)
	if err != nil {
		cancel()
		return nil, c.translate(ctx, err)
	}

	// Fragments would lift the limit on a response, but etcd takes quadratic time to cut them.
	create := &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: after + 1}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv returns the error

	w := &watch{cluster: c, revision: after, close: cancel, responses: make(chan []*mvccpb.Event), ended: make(chan struct{})}
	go func() {
		defer close(w.ended)
		w.err = w.receive(streamCtx, stream)
	}()
	return w, nil
}

func (w *watch) receive(ctx context.Context, stream pb.Watch_WatchClient) error {
	for {
		resp, err := stream.Recv()
		switch {
		case status.Code(err) == codes.ResourceExhausted:
			return errs.New(errs.Compacted, "etcd sent more than %d MiB of changes at once", maxMessageBytes>>20)
		case err != nil && !errors.Is(err, io.EOF):
			return errs.New(errs.Unavailable, "the watch of etcd failed: %.300s", status.Convert(err).Message())
		case resp.GetCompactRevision() != 0:
			return errs.New(errs.Compacted, "etcd has compacted the revisions before %d", resp.CompactRevision)
		case err != nil || resp.Canceled:
			return errs.New(errs.Unavailable, "etcd ended the watch: %.300q", resp.GetCancelReason())
		}

		if len(resp.Events) > 0 {
			select {
			case w.responses <- resp.Events:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
}

// failure returns the error that has ended the watch, if any.
func (w *watch) failure() error {
	if wake.IsClosed(w.ended) {
		return w.err
	}
	return nil
}

// next returns events until it has reached a revision that the source has, or the batch is full.
func (w *watch) next(ctx context.Context, revision int64) (batch []*mvccpb.Event, err error) {
	for size := 0; w.revision < revision && size < batchBytes; {
		var events []*mvccpb.Event
		select {
		case events = <-w.responses:
		case <-w.ended:
			return nil, w.err
		case <-time.After(responseTimeout):
			return nil, w.cluster.stalled("watch")
		case <-ctx.Done():
			return nil, ctx.Err()
		}

		for _, e := range events {
			if step := e.GetKv().GetModRevision() - w.revision; step != 0 && step != 1 {
				return nil, errs.New(errs.Compacted, "etcd's watch skipped revision %d", w.revision+1)
			}
			w.revision = e.Kv.ModRevision
			size += len(e.Kv.Key) + len(e.Kv.Value)
		}
		batch = append(batch, events...)
	}
	return batch, nil
}
