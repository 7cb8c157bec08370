// Package console has the user-facing features that span services: the change stream, search, notices
// about problems that need attention, and background tasks with their progress.
//
// A service contributes a Finder for search, a Subject for the change stream and a Rule for notices, and
// passes them to package server along with its operations. Their functions must be safe for concurrent
// use.
package console

import (
	"context"
	"time"

	"nekoq/services/auth"
	"nekoq/services/peer/api"
	"nekoq/services/watch"
)

// Subject is a kind of data that clients can watch with GET /v1/watch, such as the keys with a prefix. It
// sets Events if the data has revisions, and State otherwise.
type Subject struct {
	// Kind is the part before the colon: "keys" in keys:app/.
	Kind string
	// Needs returns the required permissions. name is the part after the colon.
	Needs func(name string) []auth.Demand
	// ChangeNeeds, if set, returns the permissions to see one changed name. Without them, a reader gets a reset.
	ChangeNeeds func(changed string) []auth.Demand

	// Events selects the events for a name, and rejects an invalid name. A subject without names accepts only "".
	Events func(name string) (Events, error)

	// State returns the complete current value, such as the health of the cluster's nodes. While the
	// subject has readers, it is called once per Interval (default one second) for all of them. The value
	// is sent when its JSON changes.
	State    func(ctx context.Context) (any, error)
	Interval time.Duration
	// Filtered says that State depends on the caller of its context. Only readers with one credential share it then.
	Filtered bool
}

// Events describes how to obtain the changes of one subject.
type Events struct {
	Filter watch.Filter
	// Change returns the resource that an event changed. ok is false if the event does not belong to the subject.
	Change func(e *watch.Event) (c NamedChange, ok bool)
	// Since returns the changes after a store revision from the service's history. It may include
	// slightly earlier ones. ok is false if the history does not reach that far back, or if there are
	// more than limit changes. Since is nil for a service without history.
	Since func(ctx context.Context, revision uint64, limit int) (changes []NamedChange, ok bool, err error)
}

// NamedChange names a changed resource. Readers fetch its contents separately.
type NamedChange struct {
	Name    string `json:"name" doc:"Name of the changed resource."`
	Deleted bool   `json:"deleted,omitempty" doc:"True if the resource was deleted."`
}

// Rule checks the local node for a problem that needs attention. It runs often, so it must use only
// memory or a small read.
type Rule struct {
	// Code names the rule in snake_case.
	Code string
	// Judge returns the current problems, if any.
	Judge func(ctx context.Context) []Notice
}

// Notice describes a problem that needs attention, and how to fix it.
type Notice = api.Notice

// The severities of a notice.
const (
	Bad  = api.Bad
	Warn = api.Warn
)
