package api

import (
	"time"

	"nekoq/services/operation"
)

// The operations on sets.
var (
	ListSets = operation.Call[ListManifestSetsRequest, ManifestSetList]{
		Name: "system.set_list", Method: 0x0e82, Effect: operation.ReadMuch, Route: "GET /v1/sets", Summary: "List the sets of manifests",
		Text:  "Returns the items that the caller may read, and only the sets that have such an item.",
		Needs: operation.LoggedIn[ListManifestSetsRequest],
	}
	ForgetSet = operation.Call[ForgetManifestSetRequest, ManifestSet]{
		Name: "system.set_forget", Method: 0x0e83, Effect: operation.Write, Long: true, Route: "DELETE /v1/sets", Summary: "Forget a set of manifests",
		Text: "Its items stay, and the response lists them. The set no longer prunes them, nor keeps them when another set does. " +
			"It needs the permissions to read and to delete each item.",
		Needs: operation.LoggedIn[ForgetManifestSetRequest],
	}
)

// ListManifestSetsRequest is the request of [ListSets].
type ListManifestSetsRequest struct {
	Set  string `json:"set,omitempty" maxBytes:"255" doc:"Only this set."`
	List string `json:"list,omitempty" maxBytes:"32" doc:"Only the items of this list, such as queues."`
	Name string `json:"name,omitempty" maxBytes:"131072" doc:"Only the item of this name in the list."`
}

// ManifestSetList is the response of [ListSets].
type ManifestSetList struct {
	Sets []ManifestSet `json:"sets" doc:"Sets, by name."`
}

// ManifestSet is the name under which the cluster remembers what a manifest has applied.
type ManifestSet struct {
	Name    string            `json:"name" doc:"Name of the set."`
	Source  string            `json:"source,omitempty" doc:"Path from which its last apply derived the name, if it did."`
	User    string            `json:"user,omitempty" doc:"User who applied it last. Absent if only an earlier release has applied it."`
	Applied time.Time         `json:"applied,omitzero" doc:"When it was last applied. An apply that changes nothing is recorded at most once an hour."`
	Items   []ManifestSetItem `json:"items" doc:"Its items, by list and name."`
}

// The states of a [ManifestSetItem].
const (
	Listed  = "listed"
	Dropped = "dropped"
	Missing = "missing"
)

// ManifestSetItem is an item that a set has applied.
type ManifestSetItem struct {
	List  string `json:"list" doc:"List of the item, such as queues."`
	Name  string `json:"name" doc:"What identifies the item in its list."`
	State string `json:"state" enum:"listed,dropped,missing" doc:"listed: the set manages it. dropped: the set has pruned it, but it stayed for another set. missing: it was deleted in another way."`
}

// ID returns LIST/NAME.
func (i *ManifestSetItem) ID() string { return i.List + "/" + i.Name }

// ForgetManifestSetRequest is the request of [ForgetSet].
type ForgetManifestSetRequest struct {
	Set string `json:"set" maxBytes:"255" doc:"Name of the set."`
}
