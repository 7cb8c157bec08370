// Package console is what spans services and is shown to people: the one stream of
// changes, the search, what needs attention, and the progress of long work.
//
// A service contributes with small values: a Finder for the search, a Subject for the
// stream, a Rule for what needs attention. It gives them to package server beside its
// operations. Their functions are called by any number of goroutines. Every package from
// floor 3 up may import this one.
package console

import (
	"context"
	"time"

	"nekoq/services/auth"
	"nekoq/services/peer/api"
	"nekoq/services/watch"
)

// Subject is one kind of what the stream GET /v1/watch follows, such as the keys below a
// prefix. It has either Events, for what has revisions, or State.
type Subject struct {
	// Kind is what stands before the colon: "keys" in keys:app/.
	Kind string
	// Needs lists what a caller must be allowed to do. name is what stands after the colon.
	Needs func(name string) []auth.Demand

	// Events says which events of the hub belong to a name. It refuses a name that cannot
	// be: a subject without names takes only "".
	Events func(name string) (Events, error)

	// State gives the whole of what has no revision, such as the health of members. It is
	// asked once for all readers, each Interval (a second where it is 0) while there are any, and
	// sent when its JSON has changed.
	State    func(ctx context.Context) (any, error)
	Interval time.Duration
}

// Events are the changes of one subject.
type Events struct {
	Filter watch.Filter
	// Change gives the name of what an event changed. Not ok: the event is none of this
	// subject's.
	Change func(e *watch.Event) (c NamedChange, ok bool)
	// Since gives from the service's history what changed after a store revision. It may
	// give names that changed shortly before it too. Not ok: the history does not reach so
	// far back, or more than limit things have changed. Nil is a service without history.
	Since func(ctx context.Context, revision uint64, limit int) (changes []NamedChange, ok bool, err error)
}

// NamedChange names a thing that changed. Readers ask for its contents themselves.
type NamedChange struct {
	Name    string `json:"name" doc:"Name of the changed resource."`
	Deleted bool   `json:"deleted,omitempty" doc:"True if the resource was deleted."`
}

// Rule judges whether something needs attention. It is asked often, so it answers from
// memory or with a small read, and only for the node that it runs on.
type Rule struct {
	// Code names the rule in snake_case.
	Code string
	// Judge gives what is wrong now, nothing when all is well.
	Judge func(ctx context.Context) []Notice
}

// Notice is something that needs attention, with the way out.
type Notice = api.Notice

// The severities of a notice.
const (
	Bad  = api.Bad
	Warn = api.Warn
)
