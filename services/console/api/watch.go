// Package api declares the operations that span services: the change stream, search and background tasks.
// The server and the client share it. It holds no state.
package api

import (
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/operation"
)

// Watch reports the changes of several subjects in one stream.
var Watch = operation.Stream[WatchRequest, Message]{
	Name: "system.watch", Method: 0x0040, Route: "GET /v1/watch", Summary: "Watch changes of any kind in one stream", InMaintenance: true,
	Text: "Reports the names of changed resources, not their contents. Changes within 100 ms are combined into one event. " +
		"An event's ID is the store revision up to which all changes have been reported. After a disconnect, the stream resumes from Last-Event-ID or revision.",
	Needs: operation.OnSystem[WatchRequest](auth.Watch, "changes"),
}

// WatchRequest lists the subjects to watch.
type WatchRequest struct {
	Of []string `json:"of" required:"true" maxCount:"32" maxBytes:"16384" doc:"Subject to watch: keys:PREFIX (such as keys:app/), config:GROUP@AREA (a group in an area and its ancestors; either part is optional), areas, generators, locks, elections, cluster, attention or tasks. Can be repeated up to 32 times."`
	// A nil Revision watches from now on.
	Revision *uint64 `json:"revision,omitempty" doc:"Report changes after this store revision. By default, only new changes are reported."`
}

// The kinds of messages.
const (
	// Changed lists the names of changed resources.
	Changed = "change"
	// Reset means that changes were omitted, so the client should read the subject again.
	Reset = "reset"
	// State carries the complete value of a subject that has no revisions.
	State = "state"
	// Alive is a keep-alive. It is sent every 10 seconds, and at the start of a stream that is not resumed.
	Alive = "alive"
)

// Message is an event of the change stream.
type Message struct {
	Kind     string                `json:"event" enum:"change,reset,state,alive" doc:"Event type. change: names of changed resources. reset: changes were missed, so read again. state: a complete value. alive: a keep-alive, sent first and then every 10 s."`
	Of       string                `json:"of,omitempty" doc:"Watched subject that the event belongs to."`
	Revision uint64                `json:"revision,omitempty" doc:"Store revision up to which all changes have been reported. Resume from it."`
	Changes  []console.NamedChange `json:"changes,omitempty" doc:"Changed resources, each listed once."`
	Value    any                   `json:"value,omitempty" doc:"Complete current value, in a state event."`
}

// Event returns the message's ID and type as a server-sent event.
func (m *Message) Event() (revision uint64, kind string) { return m.Revision, m.Kind }
