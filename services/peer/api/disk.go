package api

import (
	"strings"

	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// GetDiskUsage lists what uses a node's disk.
var GetDiskUsage = operation.Call[NodeRequest, DiskUsage]{
	Name: "system.disk", Method: wire.MethodDiskUsage, Route: "GET /v1/system/disk", InMaintenance: true,
	Summary: "List what uses the disk of a node's data directory",
	Text: "Names the 100 largest queues, topics, event logs and streams that the caller may see. That needs read on a queue, topic or event log, " +
		"and admin on nats for a stream. The others are added up in one item of their kind, which has no name.",
	Needs: operation.OnSystem[NodeRequest](auth.Read, "disk"),
}

// DiskUsage says what uses the disk of a node's data directory.
type DiskUsage struct {
	Node       string     `json:"node" doc:"ID of the node."`
	TotalBytes int64      `json:"total_bytes" doc:"Size of the file system, in bytes."`
	FreeBytes  int64      `json:"free_bytes" doc:"Free space on the file system, in bytes."`
	Items      []DiskItem `json:"items" doc:"What uses the disk, largest first."`
}

// DiskItem is one line of a DiskUsage.
type DiskItem struct {
	Kind  string `json:"kind" enum:"queue,topic,event_log,stream,keys,traces,packages,raft_log,free_pages,other,outside" doc:"Kind of data. keys includes their history, and traces includes logs. free_pages is unused space in the state file, other is the rest of the data directory, and outside is the rest of the file system."`
	Name  string `json:"name,omitempty" doc:"Name of the queue, topic, event log or stream. Omitted for the sum of those that are not listed."`
	Bytes int64  `json:"bytes" doc:"Size on this node, in bytes. A message that several queues share counts for each of them."`
}

// Values of DiskItem.Kind.
const (
	DiskQueue     = "queue"
	DiskTopic     = "topic"
	DiskEventLog  = "event_log"
	DiskStream    = "stream"
	DiskKeys      = "keys"
	DiskTraces    = "traces"
	DiskPackages  = "packages"
	DiskRaftLog   = "raft_log"
	DiskFreePages = "free_pages"
	DiskOther     = "other"
	DiskOutside   = "outside"
)

// diskLabels has the words for each kind: before a name, and without one.
var diskLabels = map[string]struct{ named, unnamed string }{
	DiskQueue:     {"queue", "other queues"},
	DiskTopic:     {"topic", "other topics"},
	DiskEventLog:  {"event log", "other event logs"},
	DiskStream:    {"stream", "other streams"},
	DiskKeys:      {unnamed: "keys and their history"},
	DiskTraces:    {unnamed: "traces and logs"},
	DiskPackages:  {unnamed: "packages"},
	DiskRaftLog:   {unnamed: "the Raft log"},
	DiskFreePages: {unnamed: "free pages of the state file"},
	DiskOther:     {unnamed: "other data of NekoQ"},
	DiskOutside:   {unnamed: "files outside NekoQ"},
}

// Label describes the item to an operator, such as "event log clicks".
func (i DiskItem) Label() string {
	label, known := diskLabels[i.Kind]
	switch {
	case !known: // from a newer server
		return strings.TrimSpace(i.Kind + " " + i.Name)
	case i.Name == "":
		return label.unnamed
	}
	return label.named + " " + i.Name
}
