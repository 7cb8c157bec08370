package api

import (
	"time"

	"nekoq/services/operation"
)

// EffectiveRequest reads or watches a client's effective configuration: all keys of a group, or one key.
type EffectiveRequest struct {
	Area    string            `json:"area,omitempty" maxBytes:"128" doc:"Area to read from. Defaults to the area of the first scope that matches the client, or else to the root area."`
	Group   string            `json:"group" maxBytes:"128" doc:"Name of the group."`
	Key     string            `json:"key,omitempty" maxBytes:"256" doc:"Configuration key."`
	Client  string            `json:"client,omitempty" maxBytes:"128" doc:"Client name. Percentage-based canary releases select clients by a hash of it."`
	IP      string            `json:"ip,omitempty" maxBytes:"128" doc:"IP address of the client, if it differs from the connection's."`
	Labels  map[string]string `json:"labels,omitempty" maxCount:"16" maxKeyBytes:"128" maxBytes:"256" doc:"Labels of the client."`
	Hash    string            `json:"hash,omitempty" maxBytes:"256" doc:"Hash of the configuration that the client already has. Values are returned only if the current hash differs."`
	Explain bool              `json:"explain,omitempty" doc:"Include each key's candidate values from every area, and the keys that the client does not receive."`
	// Revision is the revision of the configuration that the client has. It keeps a lagging node from
	// sending older values to a watching client.
	Revision uint64 `json:"revision,omitempty"`
	Stale    bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
	// InParts allows a stream to split a large update into several messages.
	InParts bool `json:"in_parts,omitempty"`
}

// Origin identifies the item and release that provide an effective value.
type Origin struct {
	Address
	Release uint64 `json:"release,omitempty" doc:"Number of the release."`
	Gray    string `json:"gray,omitempty" doc:"Canary release that the client was selected for."`
	Via     string `json:"via" enum:"own,quoted,global" doc:"Source of the value: own (the group itself), quoted (an included group) or global (the global group)."`
}

// Value is the effective value of one key.
type Value struct {
	Key      string   `json:"key" doc:"Configuration key."`
	Type     string   `json:"content_type" doc:"Type of the content."`
	Bytes    Bytes    `json:"content" doc:"Content with references resolved."`
	Secret   bool     `json:"secret,omitempty" doc:"Whether the value is secret or references a secret. With explain, its content is omitted."`
	Hash     string   `json:"hash" doc:"Hash of the content type and content."`
	Revision uint64   `json:"revision" doc:"Store revision of the release."`
	Origin   Origin   `json:"origin" doc:"Item and release that provide the value."`
	Problems []string `json:"problems,omitempty" doc:"Problems of the value: unresolved references, which are left unchanged in the content, or a result that is invalid or violates the schema."`
	Levels   []Level  `json:"levels,omitzero" doc:"With explain: all items that could provide the value, in order of precedence."`
}

// Level is a candidate for an effective value: an item, with the content that it would provide.
type Level struct {
	ItemContent
	Via    string `json:"via" enum:"own,quoted,global" doc:"Source of the value: own (the group itself), quoted (an included group) or global (the global group)."`
	Counts bool   `json:"counts" doc:"Whether this item provides the value."`
	Cut    bool   `json:"cut,omitempty" doc:"Whether the content shown is truncated."`
}

// Unseen is a key that a client does not receive, because it is hidden or not published for that client.
type Unseen struct {
	Key    string  `json:"key" doc:"Configuration key."`
	Levels []Level `json:"levels" doc:"Items with this key, in order of precedence."`
}

// Effective is the configuration that a client receives, after inheritance, canary releases and
// references are applied.
type Effective struct {
	Area     string   `json:"area" doc:"The requested area, or the area of the matching scope."`
	Group    string   `json:"group" doc:"Name of the group."`
	Hash     string   `json:"hash" doc:"Hash of the effective configuration. It changes if and only if a value changes."`
	Revision uint64   `json:"revision" doc:"Store revision of the last change to any item, group, scope or area, whether or not it affected this client."`
	Changed  bool     `json:"changed" doc:"False if the client already has this hash. No values are returned in that case."`
	Values   []Value  `json:"values,omitempty" doc:"Values, sorted by key."`
	Withheld []string `json:"withheld,omitempty" doc:"Secret keys that the caller has no permission to read."`
	Unseen   []Unseen `json:"unseen,omitzero" doc:"With explain: keys that the client does not receive because they are hidden or not published for it."`
	Part     int      `json:"part,omitempty" doc:"In a multipart stream: the number of this message within the update, starting at 1."`
	Parts    int      `json:"parts,omitempty" doc:"In a multipart stream: the number of messages in the update."`
}

// Unchanged reports whether the values are left out because the client has them.
func (e *Effective) Unchanged() bool { return !e.Changed }

// ListenersRequest lists the clients that are watching configuration. Empty filters match all clients.
type ListenersRequest struct {
	operation.Page
	Area    string `json:"area,omitempty" maxBytes:"128" doc:"Filter by area."`
	Group   string `json:"group,omitempty" maxBytes:"128" doc:"Filter by group."`
	Key     string `json:"key,omitempty" maxBytes:"256" doc:"Filter by key."`
	Explain bool   `json:"explain,omitempty" doc:"Include whether each client is up to date and which canary releases it receives."`
}

// Check validates the names in the filters.
func (r ListenersRequest) Check() error {
	if err := (&ItemsRequest{Area: r.Area, Group: r.Group}).Check(); err != nil {
		return err
	}
	if r.Key != "" {
		return CheckKey("key", r.Key)
	}
	return nil
}

// Listener is a client that is watching configuration for changes.
type Listener struct {
	Client string            `json:"client" doc:"Name that the client reports."`
	Addr   string            `json:"addr,omitempty" doc:"Address of the client."`
	Labels map[string]string `json:"labels,omitempty" doc:"Labels of the client."`
	Door   string            `json:"door" doc:"API through which the client is connected."`
	Node   string            `json:"node" doc:"Node that the client is connected to."`
	Area   string            `json:"area" doc:"Name of the area."`
	Group  string            `json:"group" doc:"Name of the group."`
	Key    string            `json:"key,omitempty" doc:"Watched key. Empty means all keys of the group."`
	Hash   string            `json:"hash" doc:"Hash of the configuration that the client has."`
	Since  time.Time         `json:"since" doc:"Time at which the client started listening or last reconnected."`
	Behind bool              `json:"behind,omitempty" doc:"With explain: whether the client's configuration is out of date."`
	Gray   []string          `json:"gray,omitzero" doc:"With explain: the canary releases that the client receives, as area/group/key/name."`
}

// ListenerList is a page of the watching clients of all nodes.
type ListenerList struct {
	Listeners []Listener `json:"listeners" doc:"Clients that are listening for changes."`
	Total     int        `json:"total" doc:"Total number of listening clients across all pages."`
	Behind    int        `json:"behind,omitempty" doc:"With explain: the number of clients whose configuration is out of date."`
	Left      int        `json:"left_off,omitempty" doc:"Number of clients omitted because another node's report reached its size limit."`
	operation.Next
}
