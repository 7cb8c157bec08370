// Package api holds the operations and messages of backups, shared by server and clients, and what
// stands at the beginning of a backup file.
package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/record"
)

// The operations.
var (
	Take = operation.Stream[TakeRequest, Chunk]{
		Name: "backup.take", Method: 0x0d00, Noted: "backup", Route: "GET /v1/system/backup",
		Summary: "Take a backup while everything runs",
		Text: "The answer is one file with everything at one store revision, and the JetStream streams as they were right after. " +
			"`nekoq backup verify` checks it: a file that broke off is noticed.",
		Needs: demand[TakeRequest](auth.Admin),
	}
	List = operation.Call[ListRequest, Backups]{
		Name: "backup.list", Method: 0x0d01, Route: "GET /v1/system/backups",
		Summary: "List the backups in the folder of a node, and how the last one went", Needs: demand[ListRequest](auth.Read),
	}
	Save = operation.Call[SaveRequest, File]{
		Name: "backup.save", Method: 0x0d02, Noted: "backup", Effect: operation.Repeat, Long: true, Route: "POST /v1/system/backups", Status: 201,
		Summary: "Put a backup into the folder of a node now", Needs: demand[SaveRequest](auth.Admin),
	}
)

func demand[Q any](a auth.Action) func(*Q) []auth.Demand {
	return func(*Q) []auth.Demand {
		return []auth.Demand{{Action: a, Resource: auth.Resource{Service: "system", Kind: "backup"}}}
	}
}

// TakeRequest says what a backup is to have.
type TakeRequest struct {
	operation.OnNode
	Stale     bool `json:"stale,omitempty" doc:"Take the state of this node as it is, which also goes without a majority. It may lack the newest writes."`
	NoStreams bool `json:"no_streams,omitempty" doc:"Leave out the JetStream streams: event logs, and what NATS clients have made themselves."`
}

// Chunk is the next bytes of a backup file.
type Chunk struct {
	// Done and Total are bytes of what is backed up. There may turn out to be more.
	Done  int64  `json:"done"`
	Total int64  `json:"total"`
	Bytes []byte `json:"bytes"`
}

// Append encodes the chunk.
func (c *Chunk) Append(b []byte) []byte {
	return append(record.AppendUints(b, uint64(c.Done), uint64(c.Total)), c.Bytes...)
}

// Decode reads what Append wrote, and keeps b.
func (c *Chunk) Decode(b []byte) error {
	r := record.NewReader(b)
	c.Done, c.Total = int64(r.Uint()), int64(r.Uint())
	c.Bytes = r.Rest()
	return r.Err("a part of a backup")
}

// Manifest stands at the beginning of a backup file.
type Manifest struct {
	ClusterID      string    `json:"cluster_id" doc:"Cluster that it is of; localswitch for a LocalSwitch."`
	NodeID         string    `json:"node_id" doc:"Node that made it."`
	Software       string    `json:"software" doc:"Version of the program that made it."`
	ClusterVersion uint32    `json:"cluster_version" doc:"A program must know this cluster version to restore it."`
	Revision       uint64    `json:"revision" doc:"Store revision of everything in it but the streams."`
	Taken          time.Time `json:"taken" doc:"When it was taken."`
	StateBytes     int64     `json:"state_bytes" doc:"Size of the state."`
	Streams        []Stream  `json:"streams" doc:"JetStream streams, as they were when it began."`
	LeftOut        []string  `json:"left_out,omitempty" doc:"JetStream streams that are not in it, since none of their nodes answered."`
	ClusterKeys    []string  `json:"cluster_keys,omitempty" doc:"Ids of the cluster keys with which secrets in it are sealed."`
}

// Bytes is how much is backed up, as far as it was known at the beginning.
func (m *Manifest) Bytes() int64 {
	sum := m.StateBytes
	for _, s := range m.Streams {
		sum += s.Bytes
	}
	return sum
}

// Stream is a JetStream stream.
type Stream struct {
	Name     string `json:"name"`
	Messages uint64 `json:"messages"`
	Bytes    int64  `json:"bytes"`
}

// ListRequest names the node whose folder is looked at.
type ListRequest struct{ operation.OnNode }

// SaveRequest names the node that writes.
type SaveRequest struct{ operation.OnNode }

// File is a backup in the folder of a node.
type File struct {
	Name     string   `json:"name" doc:"Name of the file."`
	Bytes    int64    `json:"bytes" doc:"Its size."`
	Manifest Manifest `json:"manifest" doc:"What it says of itself."`
	Error    string   `json:"error,omitempty" doc:"Why it can't be read."`
}

// Backups tells of the folder of a node.
type Backups struct {
	Node  string     `json:"node" doc:"Node that answers."`
	Dir   string     `json:"dir" doc:"Its folder (backup.dir); empty where there is none."`
	Files []File     `json:"files" doc:"The backups in it, the newest first."`
	Next  *time.Time `json:"next,omitempty" doc:"When this node makes the next one; absent where another node does, or none."`
	Error string     `json:"error,omitempty" doc:"Why the last one failed; absent when it went well."`
}

// Checked is what `nekoq backup verify` has found in a file that is whole.
type Checked struct {
	Manifest Manifest  `json:"manifest"`
	Services []Service `json:"services"` // in the order of their names
	Streams  []Stream  `json:"streams"`
}

// Service is what a backup has of one service.
type Service struct {
	Name   string  `json:"name"`
	Rows   uint64  `json:"rows"`
	Bytes  uint64  `json:"bytes"`
	Tables []Table `json:"tables"`
}

// Table is one table of the state. Equal contents have the same hash.
type Table struct {
	Name  string `json:"name"`
	Rows  uint64 `json:"rows"`
	Bytes uint64 `json:"bytes"`
	Hash  string `json:"hash"`
}

// Restored tells of a folder that a backup was restored to.
type Restored struct {
	Dir      string   `json:"dir"`
	Manifest Manifest `json:"manifest"`
	// Revision is the store revision with which the new state begins.
	Revision uint64   `json:"revision"`
	Streams  []Stream `json:"streams"`
}
