package natsserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/internal/sleep"
)

const (
	// interestDelay is how long a subscription may take to propagate to another node.
	interestDelay = 2 * time.Second

	// CopyTimeout limits each request of a snapshot or restore, and the wait for each chunk. The last request
	// returns only when the stream is restored.
	CopyTimeout = time.Minute
)

// Requester sends a NATS request and returns the body of the response.
type Requester func(ctx context.Context, subject string, body []byte) ([]byte, error)

// Over returns a Requester that uses conn.
func Over(conn *nats.Conn) Requester {
	return func(ctx context.Context, subject string, body []byte) ([]byte, error) {
		ctx, cancel := context.WithTimeout(ctx, CopyTimeout)
		defer cancel()

		for start := time.Now(); ; {
			m, err := conn.RequestWithContext(ctx, subject, body)
			if err == nil {
				return m.Data, nil
			}
			if !errors.Is(err, nats.ErrNoResponders) || time.Since(start) > interestDelay || !sleep.For(ctx, 10*time.Millisecond) {
				return nil, err
			}
		}
	}
}

// Call calls a method of the JetStream API, such as "STREAM.INFO.ORDERS". req and resp may be nil. An
// error in the response is returned as a *server.ApiError.
func (r Requester) Call(ctx context.Context, method string, req, resp any) (err error) {
	var body []byte
	if req != nil {
		if body, err = json.Marshal(req); err != nil {
			return err
		}
	}

	if body, err = r(ctx, server.JSApiPrefix+"."+method, body); err != nil {
		return err
	}
	if err := ErrorIn(body); err != nil || resp == nil {
		return err
	}
	return json.Unmarshal(body, resp)
}

// ErrorIn returns the error that a response of the JetStream API reports, or nil.
func ErrorIn(response []byte) error {
	var resp server.ApiResponse
	if err := json.Unmarshal(response, &resp); err != nil {
		return err
	}
	return resp.ToError()
}

// Snapshot describes how to take the snapshot of a stream. It holds the messages and consumers, and comes
// from the stream's leader.
type Snapshot struct {
	Conn   *nats.Conn
	Stream string
	// WindowBytes limits the unacknowledged chunks. Older servers accept only 0, which selects their default.
	WindowBytes int
	// Request, if set, replaces Over(Conn).
	Request     Requester
	NoConsumers bool
}

// Take calls begin with the request that would restore the stream, and then onChunk with each chunk of the content.
func (s Snapshot) Take(ctx context.Context, begin func(*server.JSApiStreamRestoreRequest) error, onChunk func([]byte) error) error {
	chunks, err := s.Conn.SubscribeSync(s.Conn.NewInbox())
	if err != nil {
		return err
	}
	defer func() { _ = chunks.Unsubscribe() }() // fails only if the connection is closed

	if s.Request == nil {
		s.Request = Over(s.Conn)
	}
	req := server.JSApiStreamSnapshotRequest{DeliverSubject: chunks.Subject, WindowSize: s.WindowBytes, NoConsumers: s.NoConsumers}
	var restore server.JSApiStreamRestoreRequest // has the fields of the response
	if err := s.Request.Call(ctx, "STREAM.SNAPSHOT."+s.Stream, &req, &restore); err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	queue := make(chan []byte, maxReadAhead)
	drained := make(chan struct{}, 1)
	var receiveErr error
	var receiver sync.WaitGroup
	receiver.Go(func() {
		defer close(queue)
		receiveErr = s.receive(ctx, chunks, queue, drained)
	})
	defer receiver.Wait()
	defer cancel()

	if err := begin(&restore); err != nil {
		return err
	}
	for chunk := range queue {
		if err := onChunk(chunk); err != nil {
			return err
		}
		if len(queue) == 0 && len(drained) == 0 {
			drained <- struct{}{}
		}
	}
	return receiveErr
}

// The server abandons a snapshot after 5 s without an acknowledgement, and the writer of a backup may wait much
// longer for its store. Meanwhile one chunk of 128 KiB is acknowledged each second, and kept in memory.
const (
	maxAckDelay  = time.Second
	maxReadAhead = 128
)

// receive queues the chunks. It acknowledges each once the queue is drained, or after maxAckDelay.
func (s Snapshot) receive(ctx context.Context, chunks *nats.Subscription, queue chan<- []byte, drained <-chan struct{}) error {
	for {
		m, err := s.nextChunk(ctx, chunks)
		if err != nil || len(m.Data) == 0 {
			return err
		}
		select {
		case queue <- m.Data:
		case <-ctx.Done():
			return ctx.Err()
		}

		select {
		case <-drained:
		case <-time.After(maxAckDelay):
		case <-ctx.Done():
			return ctx.Err()
		}
		if m.Reply != "" {
			if err := m.Respond(nil); err != nil {
				return err
			}
		}
	}
}

func (s Snapshot) nextChunk(ctx context.Context, chunks *nats.Subscription) (*nats.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, CopyTimeout)
	defer cancel()

	m, err := chunks.NextMsgWithContext(ctx)
	if err != nil {
		return nil, err
	}
	if status := m.Header.Get("Status"); status != "" && status != "204" {
		return nil, fmt.Errorf("the snapshot of stream %s ended with %s %s", s.Stream, status, m.Header.Get("Description"))
	}
	return m, nil
}

// BeginRestore starts to restore a stream. The caller passes the content to writeChunk, and ends with an empty chunk.
func (r Requester) BeginRestore(ctx context.Context, req *server.JSApiStreamRestoreRequest) (writeChunk func([]byte) error, err error) {
	var resp server.JSApiStreamRestoreResponse
	if err := r.Call(ctx, "STREAM.RESTORE."+req.Config.Name, req, &resp); err != nil {
		return nil, err
	}

	return func(chunk []byte) error {
		response, err := r(ctx, resp.DeliverSubject, chunk)
		if err != nil || len(response) == 0 { // empty except after the last chunk or a failure
			return err
		}
		return ErrorIn(response)
	}, nil
}
