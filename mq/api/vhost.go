package api

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"nekoq/internal/vhost"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// The operations on virtual hosts.
var (
	SetVirtualHost = operation.Call[SetVirtualHostRequest, VirtualHost]{
		Name: "mq.vhost_set", Method: 0x0590, Effect: operation.Write, Status: 201,
		Route: "PUT " + route + "/vhosts/{vhost}", Summary: "Create or update a virtual host",
		Text: "Its topics and queues are named amq.vhost/HOST/NAME, with %2F for / and %25 for % in HOST. Pass if_revision to update the virtual host.",
		Needs: func(r *SetVirtualHostRequest) []auth.Demand {
			return []auth.Demand{OnVirtualHost(auth.Admin, r.VirtualHost)}
		},
	}
	GetVirtualHost = operation.Call[GetVirtualHostRequest, VirtualHost]{
		Name: "mq.vhost_get", Method: 0x0591, Route: "GET " + route + "/vhosts/{vhost}", Summary: "Get a virtual host",
		Needs: func(r *GetVirtualHostRequest) []auth.Demand {
			return []auth.Demand{OnVirtualHost(auth.Read, r.VirtualHost)}
		},
	}
	ListVirtualHosts = operation.Call[ListVirtualHostsRequest, VirtualHostList]{
		Name: "mq.vhost_list", Method: 0x0592, Route: "GET " + route + "/vhosts", Summary: "List virtual hosts",
		Text:  "Returns those that the caller may open or administer.",
		Needs: func(*ListVirtualHostsRequest) []auth.Demand { return []auth.Demand{auth.LoggedIn()} },
	}
	DeleteVirtualHost = operation.Call[DeleteVirtualHostRequest, Deleted]{
		Name: "mq.vhost_delete", Method: 0x0593, Effect: operation.Repeat, Long: true,
		Route: "DELETE " + route + "/vhosts/{vhost}", Summary: "Delete a virtual host",
		Text: "Closes its connections, and responds when its queues, messages, topics and policies are deleted. The deletion goes on if the request ends earlier.",
		Needs: func(r *DeleteVirtualHostRequest) []auth.Demand {
			return []auth.Demand{OnVirtualHost(auth.Admin, r.VirtualHost)}
		},
	}
)

// OnVirtualHost returns the permission to open (Read) or to create, change and delete (Admin) a virtual host.
func OnVirtualHost(a auth.Action, host string) auth.Demand {
	return auth.Demand{Action: a, Resource: auth.Resource{Service: "mq", Kind: "vhost", Name: cmp.Or(host, vhost.Default)}}
}

// toList returns the permission to read the named "topic" or "queue", or without a name all those of a virtual host.
func toList(kind, host, name string) []auth.Demand {
	r := auth.Resource{Service: "mq", Kind: kind, Name: name}
	if name == "" {
		r = r.StartingWith(vhost.Prefix(host))
	}
	return []auth.Demand{{Action: auth.Read, Resource: r}}
}

// CheckVirtualHostName validates the name of a new virtual host.
func CheckVirtualHostName(name string) error {
	if name == "" || len(vhost.Escape(name)) > vhost.MaxHost || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return errs.Invalid("vhost", name, "1 to 255 bytes of UTF-8 without control characters, where / and % count as three")
	}
	return nil
}

// VirtualHostSpec is the definition of a virtual host.
type VirtualHostSpec struct {
	Description      string   `json:"description,omitempty" maxBytes:"256" doc:"Description for people."`
	Tags             []string `json:"tags,omitempty" maxCount:"16" maxBytes:"64" doc:"Labels for people."`
	DefaultQueueType string   `json:"default_queue_type,omitempty" enum:"classic,quorum" doc:"Type of the durable AMQP queues that are declared without x-queue-type. Default: classic."`

	MaxBytes       *int64 `json:"max_bytes,omitempty" doc:"Maximum size of its messages and dead letters, in bytes. -1 or 0 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest."`
	MaxQueues      *int64 `json:"max_queues,omitempty" doc:"Maximum number of its queues. 0 allows none, and -1 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest."`
	MaxConnections *int64 `json:"max_connections,omitempty" doc:"Maximum number of its AMQP, MQTT and NATS connections on each node. 0 allows none, and -1 removes the limit. Default: no limit. An update that omits it keeps it, unless it is a manifest."`
}

// NoLimit removes a limit of a virtual host.
const NoLimit = -1

// maxLimit is the largest limit of a virtual host. JavaScript reads such a number exactly.
const maxLimit = 1<<53 - 1

// VirtualHostUsage is what a virtual host uses of its limits.
type VirtualHostUsage struct {
	Bytes       int64 `json:"bytes" doc:"Size of its ready, unacknowledged, delayed, prepared and retained messages and its dead letters, in bytes."`
	Queues      int64 `json:"queues" doc:"Number of its queues."`
	Connections int64 `json:"connections" doc:"Number of its connections on the node that has the most."`
	Incomplete  bool  `json:"incomplete,omitempty" doc:"Whether a node did not report its connections."`
}

// VirtualHost is a namespace of topics and queues.
type VirtualHost struct {
	Name string `json:"name" doc:"Name of the virtual host."`
	VirtualHostSpec
	Deleting bool `json:"deleting,omitempty" doc:"Whether it is being deleted."`
	Changed

	Usage *VirtualHostUsage `json:"usage,omitempty" doc:"What it uses of its limits, if the request asked for usage."`
}

// SetVirtualHostRequest creates or updates a virtual host.
type SetVirtualHostRequest struct {
	VirtualHost string `json:"vhost" maxBytes:"255" doc:"Name of the virtual host."`
	VirtualHostSpec
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Update the virtual host only if it is at this revision."`
}

// Check validates the request.
func (r *SetVirtualHostRequest) Check() error {
	switch {
	case !slices.Contains([]string{"", "classic", "quorum"}, r.DefaultQueueType):
		return errs.Invalid("default_queue_type", r.DefaultQueueType, "classic or quorum")
	case len(r.Tags) > 16 || slices.ContainsFunc(r.Tags, func(tag string) bool { return len(tag) > 64 }):
		return errs.Invalid("tags", r.Tags, "at most 16 tags of 64 bytes")
	case len(r.Description) > 256 || !utf8.ValidString(r.Description):
		return errs.Invalid("description", r.Description, "at most 256 bytes of UTF-8")
	}

	if err := checkLimit("max_bytes", r.MaxBytes); err != nil {
		return err
	}
	if err := checkLimit("max_queues", r.MaxQueues); err != nil {
		return err
	}
	if err := checkLimit("max_connections", r.MaxConnections); err != nil {
		return err
	}
	return CheckVirtualHostName(r.VirtualHost)
}

func checkLimit(field string, limit *int64) error {
	if limit == nil {
		return nil
	}
	if *limit < NoLimit || *limit > maxLimit {
		return errs.Invalid(field, *limit, "0 to "+strconv.FormatInt(maxLimit, 10)+", or -1 for no limit")
	}
	return nil
}

// GetVirtualHostRequest names a virtual host.
type GetVirtualHostRequest struct {
	VirtualHost string `json:"vhost" maxBytes:"255" doc:"Name of the virtual host."`
}

// ListVirtualHostsRequest lists virtual hosts, sorted by name.
type ListVirtualHostsRequest struct {
	operation.Page
	Stale bool `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
	Usage bool `json:"usage,omitempty" doc:"Also return the bytes, queues and connections of each virtual host."`
}

// VirtualHostList is a page of virtual hosts.
type VirtualHostList struct {
	VirtualHosts []VirtualHost `json:"vhosts" doc:"Virtual hosts, sorted by name."`
	operation.Next
}

// DeleteVirtualHostRequest deletes a virtual host.
type DeleteVirtualHostRequest struct {
	VirtualHost string  `json:"vhost" maxBytes:"255" doc:"Name of the virtual host."`
	IfRevision  *uint64 `json:"if_revision,omitempty" doc:"Delete the virtual host only if it is at this revision."`
}

// Host returns the virtual host whose bindings the request lists.
func (r *ListBindingsRequest) Host() string {
	return cmp.Or(r.VirtualHost, vhost.Of(cmp.Or(r.Topic, r.Queue)))
}
