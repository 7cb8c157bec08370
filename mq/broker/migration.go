package broker

import (
	"context"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/internal/natsserver"
	"nekoq/mq/api"
	"nekoq/mq/broker/internal/custody"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/disk"
	"nekoq/services/errs"
)

// DescribeJetStream returns what a migration must know before it restores streams.
func (d *Door) DescribeJetStream() (*api.JetStream, error) {
	srv := d.running.CurrentServer()
	if srv == nil {
		return nil, embedded.ErrNotStarted
	}

	out := &api.JetStream{
		ServerID: srv.ID(), Nodes: []string{d.deps.NodeID}, Replicas: replicasFor(d.deps.Cluster),
		StreamBytes: d.cfg.StreamBytes, MemoryBytes: d.cfg.MemoryBytes, FreeDiskBytes: d.deps.Disk.Room(disk.Durable),
		MaxMessageBytes: d.deps.MaxPayload + maxHeaderBytes, Reserved: map[string]string{},
	}
	if srv.ClusterAddr() != nil {
		out.Cluster = srv.ClusterName()
		out.Nodes = nil
		for _, m := range (voters{d.deps.Cluster}).Members() {
			out.Nodes = append(out.Nodes, m.ID)
		}
	}

	if d.access.IsEnforced() {
		out.Reserved[protocol.DefaultInboxes+">"], out.Reserved[protocol.UserInboxes+">"] = "private inboxes", "private inboxes"
	}
	for name, topic := range d.deps.Service.Streams().Topology().Topics() {
		for _, subject := range topic.Subjects(name) {
			out.Reserved[subject] = fmt.Sprintf("topic %q", name)
		}
		if d.logs.IsExternal(name) {
			out.ExternalLogs = append(out.ExternalLogs, name)
		}
	}
	return out, nil
}

// CallJetStream sends a request to the embedded server, without any permission check. Each request has its
// own connection, because the chunk of a restore blocks its connection until it is stored.
func (d *Door) CallJetStream(ctx context.Context, subject string, body []byte) ([]byte, error) {
	if limit := d.deps.MaxPayload + maxHeaderBytes; int64(len(body)) > limit {
		return nil, errs.New(errs.TooLarge, "data has %d bytes, and the limit is %d; raise mq.max_message_bytes", len(body), limit)
	}
	srv := d.running.CurrentServer()
	if srv == nil {
		return nil, embedded.ErrNotStarted
	}

	conn, err := embedded.ConnectInProcess(srv, nats.UserInfo(embedded.InternalUser, d.secret))
	if err != nil {
		return nil, errs.New(errs.Unavailable, "cannot reach the embedded NATS server: %v", err).Wrap(err)
	}
	defer conn.Close()

	response, err := natsserver.Over(conn)(ctx, subject, body)
	if err != nil {
		return nil, errs.New(errs.Unavailable, "no response from JetStream to %q: %v", subject, err).Wrap(err)
	}
	return response, nil
}

// SyncStreams syncs the files of this node's streams. JetStream does not do so for a replica that has caught
// up after a restore, nor for any stream while mq.nats.sync_interval is set.
func (d *Door) SyncStreams(ctx context.Context) (*api.SyncedStreams, error) {
	srv := d.running.CurrentServer()
	if srv == nil {
		return nil, embedded.ErrNotStarted
	}
	account, err := srv.JszAccount(&server.JSzOptions{Account: server.DEFAULT_GLOBAL_ACCOUNT, Streams: true, Config: true})
	if err != nil {
		return nil, errs.New(errs.Unavailable, "cannot list this node's streams: %v", err).Wrap(err)
	}

	out := &api.SyncedStreams{LastSequences: map[string]uint64{}}
	for _, stream := range account.Streams {
		if err := custody.StorePositions(srv, stream.Config); err != nil {
			return nil, err
		}
		if replicas.Snapshot(srv, stream.Name, stream.Cluster.RaftGroup) {
			out.LastSequences[stream.Name] = stream.State.LastSeq
		}
	}

	if err := custody.SyncTree(ctx, d.deps.Folder); err != nil {
		return nil, err
	}
	return out, nil
}
