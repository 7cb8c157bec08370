// Package api declares the operations on areas and their request and response types. The server and the
// Go SDK share it.
//
// An [Area] is a namespace that inherits configuration and services from its parent. Areas form a tree below [Root].
//
// Package client has methods for the common operations, and client.Call invokes any unary operation. The
// doc tag of a field describes it.
package api

import (
	"strconv"
	"strings"

	"nekoq/internal/ascii"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Root is the name of the root area, which always exists.
const Root = "default"

// Limits of the area tree.
const (
	MaxName        = 128 // bytes in a name
	MaxPart        = 63  // bytes in each dot-separated part of a name
	MaxDepth       = 16  // levels in the tree, including the root
	MaxDescription = 256 // bytes in a description
)

const nameRule = "1 to 128 bytes: dot-separated parts of 1 to 63 letters, digits, _ or -"

// CheckName validates an area name. field names the request field in the error.
func CheckName(field, name string) error {
	if name == "" || len(name) > MaxName {
		return errs.Invalid(field, name, nameRule)
	}
	for part := range strings.SplitSeq(name, ".") {
		if part == "" || len(part) > MaxPart || !ascii.IsAlnumOr(part, "_-") {
			return errs.Invalid(field, name, nameRule)
		}
	}
	return nil
}

// Area is a namespace in the area tree.
type Area struct {
	Name            string `json:"name" doc:"Name of the area, unique in the tree."`
	Parent          string `json:"parent" doc:"Parent area. Empty for the root."`
	Description     string `json:"description,omitempty" doc:"Free-text description."`
	CreatedRevision uint64 `json:"created_revision" doc:"Store revision at which the area was created. 0 for a root that was never changed."`
	Revision        uint64 `json:"revision" doc:"Store revision of the last change."`
	Created         string `json:"created,omitempty" doc:"Creation time (RFC 3339)."`
	Updated         string `json:"updated,omitempty" doc:"Time of the last change (RFC 3339)."`
	Actor           string `json:"actor,omitempty" doc:"Author of the last change, as listener:principal."`
}

// Version returns the area's ETag, or "" for a root that was never changed.
func (a *Area) Version() string {
	if a.Revision == 0 {
		return ""
	}
	return strconv.FormatUint(a.Revision, 10)
}

// CreateRequest creates an area. An empty Parent means the root.
type CreateRequest struct {
	Name        string `json:"name" maxBytes:"128" doc:"Name of the area: dot-separated parts of letters, digits, _ or -."`
	Parent      string `json:"parent,omitempty" maxBytes:"128" doc:"Parent area. Defaults to the root area, default."`
	Description string `json:"description,omitempty" maxBytes:"256" doc:"Free-text description. Maximum 256 bytes."`
}

// UpdateRequest moves an area to another parent, changes its description, or both. Nil fields are left unchanged.
type UpdateRequest struct {
	Name        string  `json:"name" maxBytes:"128" doc:"Name of the area."`
	Parent      *string `json:"parent,omitempty" maxBytes:"128" doc:"New parent area."`
	Description *string `json:"description,omitempty" maxBytes:"256" doc:"Free-text description. Maximum 256 bytes."`
	IfRevision  *uint64 `json:"if_revision,omitempty" in:"query" doc:"Apply only if the area is at this revision."`
}

// DeleteRequest deletes an area, which must have no children and not be in use.
type DeleteRequest struct {
	Name       string  `json:"name" maxBytes:"128" doc:"Name of the area."`
	IfRevision *uint64 `json:"if_revision,omitempty" doc:"Apply only if the area is at this revision."`
}

// Deleted is the response to a [DeleteRequest].
type Deleted struct {
	Revision uint64 `json:"revision" doc:"Store revision of the deletion."`
	Warning  string `json:"warning,omitempty" doc:"Configuration items whose references to the area now reach clients as text."`
}

// GetRequest names the area to read.
type GetRequest struct {
	Name  string `json:"name" maxBytes:"128" doc:"Name of the area."`
	Stale bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// ListRequest lists areas, sorted by name.
type ListRequest struct {
	operation.Page
	Parent string `json:"parent,omitempty" maxBytes:"128" doc:"Return only the direct children of this area."`
	Stale  bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// AreaList is a page of areas.
type AreaList struct {
	Areas    []Area `json:"areas" doc:"Areas, sorted by name."`
	Revision uint64 `json:"revision" doc:"Revision of the area tree."`
	operation.Next
}

// Levels lists an area and its ancestors, ending with the root.
type Levels struct {
	Levels   []string `json:"levels" doc:"The area followed by its ancestors, ending with the root."`
	Revision uint64   `json:"revision" doc:"Revision of the area tree."`
}

// WatchRequest watches the area tree.
type WatchRequest struct {
	Revision *uint64 `json:"revision,omitempty" doc:"Tree revision that the caller already has; only later changes are returned. If omitted, the whole tree is returned first."`
}

// Change is one message of a watch. It holds the whole tree if Full is set, and otherwise the changed and
// deleted areas.
type Change struct {
	Revision uint64   `json:"revision" doc:"Revision of the area tree after this change."`
	Changed  bool     `json:"changed" doc:"False only if a long poll expired without a change."`
	Full     bool     `json:"full,omitempty" doc:"True if areas contains the whole tree rather than a change."`
	Areas    []Area   `json:"areas,omitempty" doc:"Areas that were created, moved or updated."`
	Deleted  []string `json:"deleted,omitempty" doc:"Names of deleted areas."`
}

// Event returns the ID and type of the server-sent event for c.
func (c *Change) Event() (revision uint64, kind string) {
	if c.Full {
		return c.Revision, "tree"
	}
	return c.Revision, "change"
}
