// Package api declares the operations on the records of migrations, and the fence that the import
// operations of all services carry. `nekoq migrate` is their client.
package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/record"
)

// The systems from which NekoQ migrates.
const (
	Etcd     = "etcd"
	Consul   = "consul"
	RabbitMQ = "rabbitmq"
	NATS     = "nats"
)

// Systems lists the systems from which NekoQ migrates.
var Systems = []string{Etcd, Consul, RabbitMQ, NATS}

// The phases of a migration.
const (
	Copying  = "copying"  // the source takes writes
	Frozen   = "frozen"   // the source may be frozen; a thaw returns to Copying
	Opening  = "opening"  // the copy is verified, and the source must not be thawed
	Open     = "open"     // NekoQ takes writes
	Aborting = "aborting" // the copy is being deleted
)

var resource = auth.Resource{Service: "system", Kind: "migration"}

// Permission returns what every operation of a migration requires. A migration creates users with any rules,
// so it includes the permissions to do that.
func Permission() []auth.Demand {
	return []auth.Demand{
		{Action: auth.Admin, Resource: resource},
		{Action: auth.Admin, Resource: auth.Resource{Service: "auth", Kind: "users"}},
		{Action: auth.Admin, Resource: auth.Resource{Service: "auth", Kind: "roles"}},
	}
}

// Needs is Permission in the form of an operation's field.
func Needs[Request any](*Request) []auth.Demand { return Permission() }

// The operations.
var (
	List = operation.Call[operation.Empty, Migrations]{
		Name: "migration.list", Method: 0x0d20, Route: "GET /v1/system/migrations", Summary: "List the migrations from other systems",
		Needs: func(*operation.Empty) []auth.Demand { return []auth.Demand{{Action: auth.Read, Resource: resource}} }, InMaintenance: true,
	}
	Begin = operation.Call[BeginRequest, Migration]{
		Name: "migration.begin", Method: 0x0d21, Effect: operation.Write, Route: "PUT /v1/system/migrations/{system}",
		Summary: "Begin or take over a migration", Needs: Needs[BeginRequest],
		Text: "The response has a new fencing token. A migration from etcd or Consul makes keys, locks and leases read-only until it is open or deleted.",
	}
	Update = operation.Call[UpdateRequest, operation.Empty]{
		Name: "migration.update", Method: 0x0d22, Effect: operation.Write, Route: "POST /v1/system/migrations", InMaintenance: true,
		Summary: "Change a migration's phase, position or tracked objects", Needs: Needs[UpdateRequest],
	}
	Delete = operation.Call[DeleteRequest, operation.Empty]{
		Name: "migration.delete", Method: 0x0d23, Effect: operation.Write, Route: "DELETE /v1/system/migrations/{system}", InMaintenance: true,
		Summary: "Delete the record of a migration that is open or aborting", Needs: Needs[DeleteRequest],
	}
	Objects = operation.Call[ObjectsRequest, MigrationObjects]{
		Name: "migration.objects", Method: 0x0d24, Route: "GET /v1/system/migrations/{system}/objects", InMaintenance: true,
		Summary: "List the objects that a migration tracks", Needs: Needs[ObjectsRequest],
	}
)

// Migration is the record of the migration from one system.
type Migration struct {
	System   string    `json:"system" doc:"Kind of source: etcd, consul, rabbitmq or nats."`
	Source   string    `json:"source" doc:"Identity of the source, such as its cluster ID."`
	Address  string    `json:"address" doc:"URL of the source, without credentials."`
	Phase    string    `json:"phase" doc:"One of copying, frozen, opening, open and aborting."`
	Token    uint64    `json:"token" doc:"Fencing token of the command that ran last."`
	Position string    `json:"position" doc:"How far the source has been copied."`
	Started  time.Time `json:"started" doc:"When the migration began."`
	Updated  time.Time `json:"updated" doc:"When the migration last wrote."`
}

// Migrations is the response of [List].
type Migrations struct {
	Migrations []Migration `json:"migrations" doc:"The latest migration from each system."`
}

// BeginRequest is the request of [Begin].
type BeginRequest struct {
	System  string `json:"system" maxBytes:"16" doc:"Kind of source: etcd, consul, rabbitmq or nats."`
	Source  string `json:"source" maxBytes:"1024" doc:"Identity of the source, such as its cluster ID."`
	Address string `json:"address" maxBytes:"4096" doc:"URL of the source, without credentials."`
}

// Fence identifies one batch of a migration. A batch takes effect once, and only under the latest token.
type Fence struct {
	System   string `json:"system" maxBytes:"16" doc:"Kind of source: etcd, consul, rabbitmq or nats."`
	Token    uint64 `json:"token" doc:"Fencing token from the beginning of the migration."`
	Batch    uint64 `json:"batch" doc:"Number of the batch, above that of the one before. A retry has the same number."`
	Position string `json:"position,omitempty" maxBytes:"32768" doc:"How far the source has been copied after this batch. By default the position stays."`
}

// Fields defines the encoding within binary requests.
func (f *Fence) Fields(c *record.Codec) {
	c.String(&f.System)
	c.Uint(&f.Token)
	c.Uint(&f.Batch)
	c.String(&f.Position)
}

// MigrationObject is something that a migration has created in NekoQ, or must restore in the source.
type MigrationObject struct {
	Type    string `json:"type" maxBytes:"64" doc:"Type of the object, such as queue."`
	Name    string `json:"name" maxBytes:"4096" doc:"Name of the object."`
	Data    []byte `json:"data,omitempty" maxBytes:"65536" doc:"What the migrating command needs to know about the object."`
	Deleted bool   `json:"deleted,omitempty" doc:"Stop tracking the object."`
}

// UpdateRequest is the request of [Update].
type UpdateRequest struct {
	Fence   Fence             `json:"fence" doc:"Batch of the migration."`
	Phase   string            `json:"phase,omitempty" maxBytes:"16" doc:"Next phase. By default the phase stays."`
	Objects []MigrationObject `json:"objects,omitempty" maxCount:"1000" doc:"Objects to track, or to stop tracking."`
}

// DeleteRequest is the request of [Delete].
type DeleteRequest struct {
	System string `json:"system" maxBytes:"16" doc:"Kind of source: etcd, consul, rabbitmq or nats."`
	Token  uint64 `json:"token,omitempty" doc:"Fencing token. Required for a migration that is aborting."`
}

// ObjectsRequest is the request of [Objects].
type ObjectsRequest struct {
	operation.Page
	System string `json:"system" maxBytes:"16" doc:"Kind of source: etcd, consul, rabbitmq or nats."`
}

// MigrationObjects is one page of tracked objects.
type MigrationObjects struct {
	Objects []MigrationObject `json:"objects" doc:"Tracked objects, by type and name."`
	operation.Next
}
