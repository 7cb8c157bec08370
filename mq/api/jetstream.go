package api

import (
	migrationapi "nekoq/services/migration/api"
	"nekoq/services/operation"
)

const forMigration = "it carries nats-server's own formats for `nekoq migrate nats`"

// These operations give `nekoq migrate nats` access to the embedded JetStream through the client port, since
// the NATS listener may be unreachable from where the command runs.
var (
	GetJetStream = operation.Call[operation.Empty, JetStream]{
		Name: "mq.jetstream_get", Method: 0x0570, Route: "GET " + route + "/jetstream",
		Summary: "Get the limits for migrating streams", Needs: migrationapi.Needs[operation.Empty],
	}
	ReadJetStream = operation.Call[JetStreamRequest, JetStreamData]{
		Name: "mq.jetstream_read", Method: 0x0571, NativeOnly: forMigration, Long: true,
		Summary: "List streams and consumers for a migration", Needs: migrationapi.Needs[JetStreamRequest],
	}
	ImportJetStream = operation.Call[JetStreamRequest, JetStreamData]{
		Name: "mq.jetstream_import", Method: 0x0572, NativeOnly: forMigration, Long: true, Effect: operation.Repeat,
		Summary: "Restore, open or delete a stream of a migration", Needs: migrationapi.Needs[JetStreamRequest],
	}
	ExportJetStream = operation.Stream[ExportJetStreamRequest, JetStreamData]{
		Name: "mq.jetstream_export", Method: 0x0573, NativeOnly: forMigration, Noted: "export",
		Summary: "Download the snapshot of a stream to verify a migration", Needs: migrationapi.Needs[ExportJetStreamRequest],
	}
	SyncJetStream = operation.Call[NATSRequest, SyncedStreams]{
		Name: "mq.jetstream_sync", Method: 0x0574, Route: "POST " + route + "/jetstream/sync", Long: true, Effect: operation.Repeat,
		Summary: "Sync a node's streams to disk", Needs: migrationapi.Needs[NATSRequest],
	}
)

// JetStream describes what the embedded JetStream can accept.
type JetStream struct {
	ServerID        string   `json:"server_id" doc:"ID that this node's NATS server announces."`
	Cluster         string   `json:"cluster,omitempty" doc:"Name of the NATS cluster."`
	Nodes           []string `json:"nodes" doc:"IDs of the nodes."`
	Replicas        int      `json:"replicas" doc:"Number of replicas for a new stream."`
	StreamBytes     int64    `json:"stream_bytes" doc:"Value of mq.nats.stream_bytes."`
	MemoryBytes     int64    `json:"memory_bytes" doc:"Value of mq.nats.memory_bytes."`
	FreeDiskBytes   int64    `json:"free_disk_bytes" doc:"Free disk space of this node above the reserve."`
	MaxMessageBytes int64    `json:"max_message_bytes" doc:"Maximum size of a message with its headers."`

	Reserved     map[string]string `json:"reserved" doc:"Subjects that a stream must not store, each with what uses it."`
	ExternalLogs []string          `json:"external_logs,omitempty" doc:"Event logs that an external NATS cluster stores."`
}

// JetStreamRequest is a request of nats-server's JetStream API.
type JetStreamRequest struct {
	Token   uint64 `json:"token,omitempty" doc:"Fencing token of the migration. Reads need none."`
	Subject string `json:"subject" maxBytes:"1024" doc:"Subject of the request."`
	Data    []byte `json:"data,omitempty" maxBytes:"17891328" doc:"Body of the request, at most max_message_bytes."`
}

// JetStreamData is a response of the JetStream API, or a chunk of a snapshot.
type JetStreamData struct {
	Data []byte `json:"data,omitempty" doc:"Bytes as nats-server sent them."`
}

// ExportJetStreamRequest names the stream to export.
type ExportJetStreamRequest struct {
	Stream string `json:"stream" maxBytes:"255" doc:"Name of the stream."`
}

// SyncedStreams reports what a node has synced to disk.
type SyncedStreams struct {
	LastSequences map[string]uint64 `json:"last_sequences" doc:"Last sequence of each stream of which the node has a replica."`
}
