// Package api declares manifests, which describe the definitions of all services in one document, and the
// operations that apply and export them. The server and its clients share it.
package api

import (
	"nekoq/services/fielddiff"
	"nekoq/services/operation"
)

// Limits of a manifest.
const (
	MaxBytes = 15 << 20 // as JSON; a frame of the client port has room for it
	MaxItems = 50_000
)

// The operations. Their numbers follow those of all services, which thus name the OpenAPI schemas of their own types.
var (
	Apply = operation.Call[ApplyManifestRequest, AppliedManifest]{
		Name: "system.apply", Method: 0x0e80, Effect: operation.Repeat, Long: true, Route: "POST /v1/apply", Summary: "Apply a manifest",
		Text: "Creates and updates the items of a manifest in one atomic change, in whatever order they are listed. It is idempotent. " +
			"Each item needs the permissions to read it and to set it, also in a dry run. A change that destroys something needs force. " +
			"A manifest has up to 50,000 items and 15 MiB.",
		Needs: operation.LoggedIn[ApplyManifestRequest],
	}
	Export = operation.Call[ExportManifestRequest, ExportedManifest]{
		Name: "system.export", Method: 0x0e81, Effect: operation.ReadMuch, Long: true, Route: "GET /v1/export", Summary: "Export a manifest",
		Text:  "Returns the definitions that the caller may read, as of one revision, without data and without the values of secrets.",
		Needs: operation.LoggedIn[ExportManifestRequest],
	}
)

// ApplyManifestRequest is the request of [Apply].
type ApplyManifestRequest struct {
	Manifest
	Source     string `json:"source,omitempty" maxBytes:"4096" doc:"Path from which the name of the set was derived, if it was. Pruning what came from another path needs force."`
	Repository string `json:"repository,omitempty" maxBytes:"255" doc:"With source: the repository that holds that path. Pruning what came from another needs force."`
	DryRun     bool   `json:"dry_run,omitempty" doc:"Return the changes without making them."`
	Check      bool   `json:"check,omitempty" doc:"Like dry_run, but the permission to read an item suffices. The secrets of an item that the caller may not set are not compared."`
	Prune      bool   `json:"prune,omitempty" doc:"Delete the items that this set applied earlier, and that no set lists any more."`
	Force      bool   `json:"force,omitempty" doc:"Also make the changes that have a warning, because they destroy something that no manifest restores, such as messages or keys."`
	Redeploy   bool   `json:"redeploy,omitempty" doc:"Also start a release for an unchanged app whose release has failed or was rolled back, as applying the app alone does."`

	Confirmed []string `json:"confirmed,omitempty" maxCount:"50000" maxBytes:"131072" doc:"Like force, for single items, each as LIST/NAME of a dry run's change."`
	Uploads   []string `json:"uploads,omitempty" maxCount:"10000" maxBytes:"64" doc:"Hashes of the packages that a dry run takes as uploaded."`
}

// AppliedManifest is the response of [Apply].
type AppliedManifest struct {
	Changes   []ItemChange  `json:"changes" doc:"The items that change, in the order in which they do."`
	Unchanged int           `json:"unchanged" doc:"Number of items that are already as described."`
	Kept      []KeptItem    `json:"kept,omitempty" doc:"What stays although the manifest does not list it, up to 1,000 entries. Complete only with prune, check or dry_run."`
	Notes     []string      `json:"notes,omitempty" doc:"What is left to do, such as secrets that have no value, and warnings that need no confirmation."`
	Revision  uint64        `json:"revision,omitempty" doc:"Store revision after the change. Absent if nothing was written."`
	Releases  []ItemRelease `json:"releases,omitempty" doc:"The release of each app of the manifest, in the same order."`
}

// ItemRelease names the release that has the definition of an app's item.
type ItemRelease struct {
	Area   string `json:"area" doc:"Area of the app."`
	Name   string `json:"name" doc:"Name of the app."`
	Number uint64 `json:"number" doc:"Number of the release."`
	IsNew  bool   `json:"new,omitempty" doc:"True if this apply has started it."`
}

// The actions of an [ItemChange].
const (
	Created = "created"
	Changed = "changed"
	Deleted = "deleted"
)

// ItemChange is the change of one item.
type ItemChange struct {
	List    string                  `json:"list" doc:"List of the item, such as queues."`
	Name    string                  `json:"name" doc:"What identifies the item in its list."`
	Action  string                  `json:"action" enum:"created,changed,deleted" doc:"What happens to the item."`
	Fields  []fielddiff.FieldChange `json:"fields,omitempty" doc:"The fields that change. Absent once the response has 4 MiB of them."`
	Warning string                  `json:"warning,omitempty" doc:"Why the change needs force: what it destroys, with the amounts, or why it may be a mistake."`

	OtherSets []string `json:"other_sets,omitempty" doc:"Other sets that list the item. Their next apply may undo the change."`
}

// ID returns the value for ApplyManifestRequest.Confirmed.
func (c *ItemChange) ID() string { return c.List + "/" + c.Name }

// KeptItem is an item of the set, or a part of one, that stays although the manifest does not list it.
type KeptItem struct {
	List   string `json:"list" doc:"List of the item, such as users."`
	Name   string `json:"name" doc:"What identifies the item in its list."`
	Reason string `json:"reason" doc:"What stays, why, and how to delete it."`
}

// ID returns LIST/NAME.
func (k *KeptItem) ID() string { return k.List + "/" + k.Name }

// ExportManifestRequest is the request of [Export].
type ExportManifestRequest struct {
	Lists []string `json:"lists,omitempty" maxCount:"32" maxBytes:"32" doc:"Lists to export, such as queues. Default: all."`
}

// ExportedManifest is the response of [Export].
type ExportedManifest struct {
	Manifest Manifest `json:"manifest" doc:"The definitions, as the body of a request to apply them."`
	Notes    []string `json:"notes,omitempty" doc:"What was left out, and why."`
}
