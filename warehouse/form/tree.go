package form

import (
	"unicode/utf8"

	"nekoq/services/operation"
	"nekoq/warehouse/api"
)

// TreeRequest asks for one level of the tree of keys.
type TreeRequest struct {
	Prefix    string `json:"prefix,omitempty" maxBytes:"8192" doc:"Prefix whose children to list, such as app/. Defaults to the top level."`
	Delimiter string `json:"delimiter,omitempty" maxBytes:"16384" doc:"Separator of folder names. Defaults to a slash."`
	After     string `json:"after,omitempty" maxBytes:"16384" doc:"Continue after this child, the last one of the previous page."`
	Limit     int    `json:"limit,omitempty" minimum:"0" doc:"Maximum number of children. Defaults to warehouse.default_list_limit and cannot exceed warehouse.max_list_limit."`
	Stale     bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// Tree converts r to the API request.
func (r *TreeRequest) Tree() (*api.TreeRequest, error) {
	return &api.TreeRequest{
		Prefix:    []byte(r.Prefix),
		Delimiter: []byte(r.Delimiter),
		After:     []byte(r.After),
		Limit:     r.Limit,
		Stale:     r.Stale,
	}, nil
}

// TreeLevel is the response to a TreeRequest.
type TreeLevel struct {
	Prefix string `json:"prefix" doc:"Prefix that was listed."`
	api.Header
	Children []TreeChild `json:"children" doc:"Keys and folders directly below the prefix."`
	More     bool        `json:"more" doc:"Whether more children exist. Use after to continue."`
	operation.Part
}

// TreeChild is a key or a folder.
type TreeChild struct {
	Name        string `json:"name" doc:"Name without the prefix. A folder's name ends with the delimiter."`
	NameBytes   []byte `json:"name_base64,omitempty" doc:"Name in base64, if it is not valid UTF-8."`
	Folder      bool   `json:"folder,omitempty" doc:"Whether the child is a folder."`
	Keys        uint64 `json:"keys,omitempty" doc:"For a folder: the number of keys in it, counted up to 1000."`
	More        bool   `json:"more,omitempty" doc:"Whether the folder has more than 1000 keys."`
	ModRevision uint64 `json:"mod_revision,omitempty" doc:"For a key: the revision of its last change."`
	Size        *int   `json:"size,omitempty" doc:"For a key: the size of its value, in bytes."`
	Lease       string `json:"lease,omitempty" doc:"For a key: the ID of its lease, if any."`
}

// LevelOf converts the listing of prefix to its JSON form.
func LevelOf(prefix string, l *api.TreeLevel) *TreeLevel {
	out := &TreeLevel{Prefix: prefix, Header: l.Header, Children: make([]TreeChild, len(l.Children)), More: l.More, Part: l.Part}
	for i := range l.Children {
		c := &l.Children[i]
		out.Children[i] = TreeChild{
			Name:        string(c.Name),
			Folder:      c.Folder,
			Keys:        c.Keys,
			More:        c.More,
			ModRevision: c.ModRevision,
			Lease:       LeaseText(c.Lease),
		}
		if !c.Folder {
			out.Children[i].Size = &c.Size
		}
		if !utf8.Valid(c.Name) {
			out.Children[i].NameBytes = c.Name
		}
	}
	return out
}

// CopyRequest copies or renames a key or a folder.
type CopyRequest struct {
	From             string       `json:"from" maxBytes:"8192" doc:"Source key, or source folder with a trailing slash."`
	To               string       `json:"to" maxBytes:"8192" doc:"Destination name. It must end with a slash if and only if from does."`
	Move             bool         `json:"move,omitempty" doc:"Delete the source keys."`
	IfExists         api.IfExists `json:"if_exists,omitempty" enum:"refuse,skip,replace" doc:"Action for destination keys that already exist. Defaults to refuse. Skipped keys are not moved."`
	IfUnchangedSince uint64       `json:"if_unchanged_since,omitempty" doc:"Apply only if no source or replaced key has changed after this revision, such as the revision of a dry run."`
	DryRun           bool         `json:"dry_run,omitempty" doc:"Return the number of keys that would be written, and the first of them, without changing anything."`
}

// Copy converts r to the API request.
func (r *CopyRequest) Copy() (*api.CopyRequest, error) {
	return &api.CopyRequest{
		From: []byte(r.From), To: []byte(r.To), Move: r.Move, IfExists: r.IfExists, IfUnchangedSince: r.IfUnchangedSince, DryRun: r.DryRun,
	}, nil
}
