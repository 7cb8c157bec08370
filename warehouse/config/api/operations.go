package api

import (
	"cmp"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

const (
	route       = "/v1/warehouse/config"
	itemRoute   = route + "/items/{area}/{group}/{key}"
	canaryRoute = itemRoute + "/gray/{name}"
)

// The operations on items.
var (
	ListItems = operation.Call[ItemsRequest, ItemList]{
		Name: "config.items", Method: 0x0260, Route: "GET " + route + "/items", Summary: "List items", Partial: true,
		Needs: func(r *ItemsRequest) []auth.Demand { return onConfig(auth.Read, r.Area, r.Group, "") },
	}
	GetOverview = operation.Call[OverviewRequest, Overview]{
		Name: "config.overview", Method: 0x027c, Route: "GET " + route + "/overview", Summary: "Count items by group", Partial: true,
		Text: "Includes the numbers of drafts, scheduled releases and canary releases.", Needs: onAll[OverviewRequest](auth.Read),
	}
	GetItem = operation.Call[ItemRequest, ItemContent]{
		Name: "config.item", Method: 0x0261, Route: "GET " + itemRoute, Summary: "Get an item and its content",
		Needs: onItem,
	}
	WriteDraft = operation.Call[WriteRequest, Item]{
		Name: "config.draft", Joins: true, Method: 0x0262, Effect: operation.Write, Route: "PUT " + itemRoute + "/draft", Summary: "Save a draft",
		Text:  "Clients do not receive a draft until it is published. Creates the item if it does not exist. Replacing another user's draft is a conflict.",
		Needs: func(r *WriteRequest) []auth.Demand { return onContent(auth.Draft, r.Address, r.Bytes) },
	}
	DiscardDraft = operation.Call[ChangeRequest, Item]{
		Name: "config.discard", Joins: true, Method: 0x0263, Effect: operation.Write,
		Route: "DELETE " + itemRoute + "/draft", Summary: "Discard a draft",
		Needs: func(r *ChangeRequest) []auth.Demand { return onConfig(auth.Draft, r.Area, r.Group, r.Key) },
	}
	DraftDeletion = operation.Call[ChangeRequest, Item]{
		Name: "config.draft_deletion", Joins: true, Method: 0x027f, Effect: operation.Write,
		Route: "PUT " + itemRoute + "/draft/deletion", Summary: "Draft the deletion of an item",
		Text:  "Replaces the item's draft. In a group that requires review, another user can then delete the item.",
		Needs: func(r *ChangeRequest) []auth.Demand { return onConfig(auth.Draft, r.Area, r.Group, r.Key) },
	}
	ListDrafts = operation.Call[DraftsRequest, DraftList]{
		Name: "config.drafts", Method: 0x027e, Long: true, Partial: true,
		Route: "GET " + route + "/drafts", Summary: "List waiting drafts with their differences",
		Text:  "If a listed draft needs review and changes afterwards, the caller's publish without if_revision fails until it has looked again.",
		Needs: func(r *DraftsRequest) []auth.Demand { return onConfig(auth.Read, r.Area, r.Group, "") },
	}
	Publish = operation.Call[PublishRequest, Item]{
		Name: "config.publish", Joins: true, Method: 0x0264, Effect: operation.Write, Route: "POST " + itemRoute + "/publish", Summary: "Publish",
		Text: "Publishes the draft or the given content, immediately or at a scheduled time. Publishing unchanged content creates no new release. " +
			"A draft that would undo a later release is a conflict, and so is a second scheduled release. " +
			"An item that needs review accepts only the content of another user's draft.",
		Needs: func(r *PublishRequest) []auth.Demand { return onContent(auth.Write, r.Address, r.Bytes) },
	}
	PublishDrafts = operation.Call[PublishDraftsRequest, Outcome]{
		Name: "config.publish_drafts", Method: 0x027d, Effect: operation.Write,
		Route: "POST " + route + "/publish", Summary: "Publish several drafts atomically",
		Text: "Publishes all drafts or none. Each is validated together with the others. With at, they are scheduled atomically, and published together when the time comes.",
		Needs: func(r *PublishDraftsRequest) (needs []auth.Demand) {
			for _, i := range r.Items {
				needs = append(needs, onConfig(auth.Write, i.Area, i.Group, i.Key)...)
			}
			return needs
		},
	}
	Unschedule = operation.Call[ChangeRequest, Item]{
		Name: "config.unschedule", Joins: true, Method: 0x0265, Effect: operation.Write, Route: "DELETE " + itemRoute + "/schedule",
		Summary: "Cancel a scheduled release",
		Text:    "The scheduled content becomes the draft again. A draft with other content is a conflict.",
		Needs:   func(r *ChangeRequest) []auth.Demand { return onConfig(auth.Write, r.Area, r.Group, r.Key) },
	}
	Rollback = operation.Call[RollbackRequest, Item]{
		Name: "config.rollback", Joins: true, Method: 0x0266, Effect: operation.Write, Route: "POST " + itemRoute + "/rollback",
		Summary: "Roll back to an earlier release", Text: "Publishes the earlier content as a new release. This also restores a deleted item.",
		Needs: func(r *RollbackRequest) []auth.Demand { return onConfig(auth.Write, r.Area, r.Group, r.Key) },
	}
	DeleteItem = operation.Call[ChangeRequest, Item]{
		Name: "config.delete", Joins: true, Method: 0x0267, Effect: operation.Write, Route: "DELETE " + itemRoute, Summary: "Delete an item",
		Text: "The item's history remains readable, and a rollback can restore the item, until the retention period ends. " +
			"Another user's draft is a conflict, and so is a scheduled release.",
		Needs: func(r *ChangeRequest) []auth.Demand { return onConfig(auth.Delete, r.Area, r.Group, r.Key) },
	}
	ChangeSettings = operation.Call[SettingsRequest, Item]{
		Name: "config.settings", Joins: true, Method: 0x0268, Effect: operation.Write, Route: "PATCH " + itemRoute,
		Summary: "Change an item's description, schema or read-only flag",
		Needs:   func(r *SettingsRequest) []auth.Demand { return onConfig(auth.Admin, r.Area, r.Group, r.Key) },
	}
	Validate = operation.Call[ValidateRequest, Validity]{
		Name: "config.validate", Method: 0x027b, Route: "POST " + route + "/validate", Summary: "Validate content without publishing it",
		Text:  "Checks the content's syntax, schema, references and dependants as publishing would. Nothing is written. Invalid content is reported in a successful response, not as an error.",
		Needs: func(r *ValidateRequest) []auth.Demand { return onValidation(r) },
	}
	ListReleases = operation.Call[HistoryRequest, HistoryList]{
		Name: "config.history", Method: 0x026c, Route: "GET " + itemRoute + "/history", Summary: "List the releases of an item",
		Text:  "Returns the releases newest first, each with its author, time, API and comment.",
		Needs: func(r *HistoryRequest) []auth.Demand { return onConfig(auth.Read, r.Area, r.Group, r.Key) },
	}
	CompareContents = operation.Call[DiffRequest, Diff]{
		Name: "config.diff", Method: 0x026d, Route: "GET " + itemRoute + "/diff", Summary: "Compare two versions of an item",
		Needs: func(r *DiffRequest) []auth.Demand { return onConfig(readAction(r.Key), r.Area, r.Group, r.Key) },
	}
)

// The operations on canary (gray) releases.
var (
	WriteGray = operation.Call[GrayRequest, Item]{
		Name: "config.gray", Joins: true, Method: 0x0269, Effect: operation.Write,
		Route: "PUT " + canaryRoute, Summary: "Create or update a canary (gray) release",
		Text:  "Clients that match the rule receive the canary content. An item can have at most 10 canary releases.",
		Needs: func(r *GrayRequest) []auth.Demand { return onContent(auth.Write, r.Address, r.Bytes) },
	}
	DropGray = operation.Call[GrayEndRequest, Item]{
		Name: "config.gray_drop", Joins: true, Method: 0x026a, Effect: operation.Write,
		Route: "DELETE " + canaryRoute, Summary: "Delete a canary (gray) release",
		Needs: func(r *GrayEndRequest) []auth.Demand { return onConfig(auth.Write, r.Area, r.Group, r.Key) },
	}
	PromoteGray = operation.Call[GrayEndRequest, Item]{
		Name: "config.gray_promote", Joins: true, Method: 0x026b, Effect: operation.Write, Route: "POST " + canaryRoute + "/promote",
		Summary: "Promote a canary (gray) release", Text: "Publishes the canary content to all clients and removes the canary release. Undoing a later release is a conflict.",
		Needs: func(r *GrayEndRequest) []auth.Demand { return onConfig(auth.Write, r.Area, r.Group, r.Key) },
	}
)

// The bulk operations, whose cost grows with the number of items.
var (
	Clone = operation.Call[CloneRequest, Outcome]{
		Name: "config.clone", Method: 0x026e, Effect: operation.Write, Long: true, Route: "POST " + route + "/clone",
		Summary: "Copy a group to another group or area", Text: "Atomically copies the published items, with their descriptions and schemas.",
		Needs: func(r *CloneRequest) []auth.Demand {
			return append(onConfig(auth.Admin, r.FromArea, r.FromGroup, ""), onConfig(auth.Admin, r.ToArea, cmp.Or(r.ToGroup, r.FromGroup), "")...)
		},
	}
	Compare = operation.Call[CompareRequest, Comparison]{
		Name: "config.compare", Method: 0x026f, Long: true, Route: "GET " + route + "/compare", Summary: "Compare two groups key by key",
		Needs: func(r *CompareRequest) []auth.Demand {
			return append(onConfig(auth.Read, r.LeftArea, r.LeftGroup, ""),
				onConfig(auth.Read, r.RightArea, cmp.Or(r.RightGroup, r.LeftGroup), "")...)
		},
	}
	// Import and Export transfer a zip file over HTTP, instead of JSON.
	Import = operation.Call[ImportRequest, Outcome]{
		Name: "config.import", Method: 0x0270, Effect: operation.Write, Long: true,
		Route: "POST " + route + "/import", Summary: "Import an archive",
		Text: "Atomically imports a zip file of area/group/key entries, with or without an export manifest. If area, or area and group, is given, " +
			"it overrides that part of each path, and the paths may omit it. With draft, the permission to draft each item suffices.",
		Needs: onImport,
	}
	Export = operation.Stream[ExportRequest, Archived]{
		Name: "config.export", Method: 0x0271, Long: true, Route: "GET " + route + "/export", Summary: "Export an archive",
		Text: "Returns a zip file of the published items as area/group/key entries, and a manifest. The export is consistent at one store revision, which the manifest records. Secrets are omitted and listed in the manifest; " +
			"with=drafts,gray,history adds drafts, canary releases and history, which an import restores.",
		Needs: func(r *ExportRequest) []auth.Demand { return onConfig(auth.Admin, r.Area, r.Group, "") },
		Noted: "export",
	}
)

const effectiveText = "Values come from the area and its ancestors, and from the group, its included groups and the global group, with canary releases applied and references resolved. " +
	"Keys that begin with _ are omitted. "

// The operations for applications that read configuration, and for listing those that watch it.
var (
	// GetEffective and Listen share a route and have a custom HTTP format.
	GetEffective = operation.Call[EffectiveRequest, Effective]{
		Name: "config.effective", Method: 0x0272, Route: "GET " + route + "/effective/{group}",
		Also:    []string{"GET " + route + "/effective/{group}/{key}"},
		Summary: "Get the effective configuration", Text: effectiveText + "A missing key returns not_found, unless hash or wait is given.",
		Needs: func(r *EffectiveRequest) []auth.Demand { return onEffective(auth.Read, r) },
	}
	Listen = operation.Stream[EffectiveRequest, Effective]{
		Name: "config.listen", Method: 0x0273, Route: "GET " + route + "/effective/{group}", IsWatch: true,
		Also:    []string{"GET " + route + "/effective/{group}/{key}"},
		Summary: "Watch the effective configuration",
		Text: "With hash and wait, this is a long poll. With Accept: text/event-stream, it streams changes; " +
			"send an event ID as Last-Event-ID to resume on any node.",
		Needs: func(r *EffectiveRequest) []auth.Demand { return onEffective(auth.Watch, r) },
	}
	ListListeners = operation.Call[ListenersRequest, ListenerList]{
		Name: "config.listeners", Method: 0x0274, Long: true,
		Route: "GET " + route + "/listeners", Summary: "List listening clients", Partial: true,
		Text:  "Returns the clients of all nodes with the hash that each has. Data from other nodes can be up to config.report_interval old.",
		Needs: func(r *ListenersRequest) []auth.Demand { return onConfig(auth.Read, r.Area, r.Group, "") },
	}
)

// The operations over groups and scopes.
var (
	PutGroup = operation.Call[Group, Group]{
		Name: "config.group_put", Method: 0x0275, Effect: operation.Write,
		Route: "PUT " + route + "/groups/{name}", Summary: "Set the settings of a group",
		Text: "Sets the group's description, its included groups, and whether it requires review. The settings apply in all areas.", Needs: onAll[Group](auth.Admin),
	}
	DeleteGroup = operation.Call[NameRequest, Done]{
		Name: "config.group_delete", Method: 0x0276, Effect: operation.Write,
		Route: "DELETE " + route + "/groups/{name}", Summary: "Delete the settings of a group",
		Text: "The group's items are kept. This switches review off.", Needs: onAll[NameRequest](auth.Admin),
	}
	ListGroups = operation.Call[ListRequest, GroupList]{
		Name: "config.groups", Method: 0x0277, Route: "GET " + route + "/groups",
		Summary: "List groups that have settings", Needs: onAll[ListRequest](auth.Read),
	}
	PutScope = operation.Call[Scope, Scope]{
		Name: "config.scope_put", Method: 0x0278, Effect: operation.Write,
		Route: "PUT " + route + "/scopes/{name}", Summary: "Create or update a scope",
		Text: "A client that specifies no area uses the area of the first scope that matches it.", Needs: onAll[Scope](auth.Admin),
	}
	DeleteScope = operation.Call[NameRequest, Done]{
		Name: "config.scope_delete", Method: 0x0279, Effect: operation.Write,
		Route: "DELETE " + route + "/scopes/{name}", Summary: "Delete a scope",
		Needs: onAll[NameRequest](auth.Admin),
	}
	ListScopes = operation.Call[ListRequest, ScopeList]{
		Name: "config.scopes", Method: 0x027a, Route: "GET " + route + "/scopes",
		Summary: "List scopes", Text: "Returns the scopes in evaluation order.",
		Needs: onAll[ListRequest](auth.Read),
	}
)
