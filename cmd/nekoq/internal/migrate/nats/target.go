package nats

import (
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/natsserver"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// targetTimeout is short, because a cluster drops the requests that arrive during an election.
const targetTimeout = 5 * time.Second

// target is NekoQ's JetStream, as reached through the client port.
type target struct {
	*api.JetStream
	run         *migrate.Run
	read, write jetStream
	spareBytes  float64 // of mq.nats.stream_bytes once all streams are copied; set by checkFit
}

func openTarget(ctx context.Context, run *migrate.Run) (*target, error) {
	t := &target{run: run}
	t.read, t.write = t.through(&api.ReadJetStream), t.through(&api.ImportJetStream)

	return t, run.Retry(ctx, func() (err error) {
		t.JetStream, err = client.Call(ctx, run.Client, &api.GetJetStream, &operation.Empty{})
		return t.wrap(err)
	})
}

func (t *target) through(call *operation.Call[api.JetStreamRequest, api.JetStreamData]) jetStream {
	return jetStream{side: "NekoQ's JetStream", request: func(ctx context.Context, subject string, body []byte) ([]byte, error) {
		timeout := targetTimeout
		if strings.HasPrefix(subject, "$JS.SNAPSHOT.") && len(body) == 0 { // the end of a restore
			timeout = natsserver.CopyTimeout
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()

		req := api.JetStreamRequest{Subject: subject, Data: body}
		if t.run.Record != nil {
			req.Token = t.run.Record.Token
		}
		resp, err := client.Call(ctx, t.run.Client, call, &req)
		if err != nil {
			return nil, t.wrap(err)
		}
		return resp.Data, nil
	}}
}

// wrap treats a missing NATS listener as an outage once the migration has begun: its node is restarting.
func (t *target) wrap(err error) error {
	if (errs.Has(err, errs.ServiceOff) && t.run.Record != nil) || errs.Has(err, errs.DeadlineExceeded) {
		return errs.New(errs.Unavailable, "NekoQ's JetStream is unavailable: %s", errs.From(err).Message)
	}
	return err
}

// stream returns a stream, or nil if it does not exist.
func (t *target) stream(ctx context.Context, name string) (s *stream, err error) {
	err = t.run.Retry(ctx, func() error {
		if s, err = t.read.stream(ctx, name); errs.Has(err, errs.NotFound) {
			return t.read.checkDeleted(ctx, name)
		}
		return err
	})
	return s, err
}

// deleteCopy deletes a staged stream, and fails with errs.AlreadyExists for any other. If the copy is incomplete,
// it need not respond, since an interrupted restore can leave a stream without a leader.
func (t *target) deleteCopy(ctx context.Context, name string, incomplete bool) error {
	switch info, err := t.read.streamInfo(ctx, name); {
	case info.Config.Name != "" && !isStaged(&info.Config):
		return errs.New(errs.AlreadyExists, "a client has created or changed stream %q in NekoQ; stop that client, and delete the stream", name)
	case incomplete:
	case errs.Has(err, errs.NotFound):
		return t.read.checkDeleted(ctx, name)
	case err != nil:
		return err
	}
	return migrate.IgnoreNotFound(t.write.call(ctx, "STREAM.DELETE."+name, nil, nil))
}

func (t *target) snapshot(ctx context.Context, name string) (*snapshot, error) {
	return migrate.Fetch(ctx, t.run, func() (*snapshot, error) {
		return spool(name, func(w io.Writer) error { return t.wrap(t.export(ctx, name, w)) })
	})
}

func (t *target) export(ctx context.Context, name string, w io.Writer) error {
	next := &api.ExportJetStreamRequest{Stream: name}
	chunks, err := client.Watch(ctx, t.run.Client, &api.ExportJetStream, func() (req *api.ExportJetStreamRequest) {
		req, next = next, nil // a snapshot cannot be resumed
		return req
	})
	if err != nil {
		return err
	}
	defer chunks.Close()

	for {
		chunkCtx, cancel := context.WithTimeout(ctx, t.run.Patience)
		chunk, err := chunks.Next(chunkCtx)
		cancel()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if _, err := w.Write(chunk.Data); err != nil {
			return err
		}
	}
}

// makeDurable returns when a majority of each stream's replicas has it on disk. A restore itself ends when the
// stream's leader has it. The wait lasts as long as the replicas make progress.
func (t *target) makeDurable(ctx context.Context, streams []*stream) error {
	for best := uint64(0); ; {
		progress, err := migrate.Fetch(ctx, t.run, func() (uint64, error) { return t.syncNodes(ctx, streams) })
		if err == nil || progress <= best {
			return err
		}
		best = progress
	}
}

func (t *target) syncNodes(ctx context.Context, streams []*stream) (progress uint64, err error) {
	complete, reason := map[string]int{}, "the others are catching up"
	for _, node := range t.Nodes {
		nodeCtx, cancel := context.WithTimeout(ctx, targetTimeout) // the client would wait for a node that is down
		synced, err := client.Call(nodeCtx, t.run.Client, &api.SyncJetStream, &api.NATSRequest{OnNode: operation.OnNode{Node: node}})
		cancel()
		if err != nil {
			reason = "node " + node + ": " + errs.From(err).Message
			continue
		}

		for _, s := range streams {
			last, isReplica := synced.LastSequences[s.Config.Name]
			progress += last
			if isReplica && last >= s.State.LastSeq {
				complete[s.Config.Name]++
			}
		}
	}

	for _, s := range streams {
		if n := complete[s.Config.Name]; 2*n <= s.Config.Replicas {
			return progress, errs.New(errs.Unavailable, "%d of %d replicas have stream %q on disk; %s", n, s.Config.Replicas, s.Config.Name, reason)
		}
	}
	return progress, nil
}
