package broker

import (
	"context"
	"log/slog"

	"nekoq/internal/backup/logtail"
	"nekoq/mq/broker/internal/custody"
	"nekoq/mq/broker/internal/eventlog"
	"nekoq/mq/broker/internal/table"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// FolderName is the name of the broker's subdirectory in a node's data directory.
const FolderName = custody.FolderName

// HasStreams reports whether a data directory holds any JetStream stream.
func HasStreams(dataDir string) bool { return custody.HasStreams(dataDir) }

// Folder provides offline access to the streams in the data directory of a stopped node.
type Folder = custody.Folder

// OpenFolder opens or creates the stream directory in a node's data directory. It runs a temporary server
// without ports.
func OpenFolder(dataDir string, log *slog.Logger) (*Folder, error) {
	return custody.OpenFolder(dataDir, log)
}

// EventLogs returns the event logs of a state, for a restore.
func EventLogs(view *state.View) []logtail.Topic { return eventlog.Topics(view) }

// CreatesTopic reports whether a kind of command may create an event log.
func CreatesTopic(kind command.Kind) bool { return kind == topology.KindSetTopic }

// DeletesTopic reports whether a kind of command may delete an event log.
func DeletesTopic(kind command.Kind) bool {
	return kind == topology.KindDeleteTopic || kind == amqptable.KindDeleteVirtualHost
}

// KnownStreams returns the sorted streams in the inventory of a state, without those that were already lost,
// and those of deleted event logs.
func KnownStreams(view *state.View) (names []string, _ error) {
	rows, err := table.Read(view)
	topics := topology.Read(view)
	for _, name := range record.SortedKeys(nil, rows) {
		topic, _ := topics.GetTopic(name)
		isDeletedLog := rows[name].IsLog && !topic.Log
		if rows[name].Lost == 0 && !isDeletedLog {
			names = append(names, name)
		}
	}
	return names, err
}

// ReplayStreams applies the Raft logs of the stream replicas of a stopped node that has lost its cluster,
// so that they have every message that reached it. Call ResumeReplicas and RecoverStreams next. It is idempotent.
func ReplayStreams(ctx context.Context, dataDir, nodeID string, cfg Config, log *slog.Logger) error {
	return custody.ReplayStreams(ctx, dataDir, nodeID, cfg, log)
}

// ResumeReplicas makes the stream replicas of a stopped node that has lost its cluster skip the sequences that only
// other replicas may have had. It logs those that cannot, fails only if ctx ends, and may be repeated.
func ResumeReplicas(ctx context.Context, dataDir string, log *slog.Logger) error {
	return custody.ResumeReplicas(ctx, dataDir, log)
}

// RecoverStreams makes the local stream replicas of a node that has lost its cluster usable again.
// Replicated streams would never regain a quorum, so it reduces them to one replica and moves them from
// the clustered directory to the standalone one. It is idempotent.
func RecoverStreams(dataDir string) error { return custody.RecoverStreams(dataDir) }
