package api

import (
	"nekoq/services/auth"
	"nekoq/services/operation"
)

const keyRoute = route + "/kv/{key...}"

// The operations on keys.
var (
	Put = operation.Call[PutOp, PutResult]{
		Name: "warehouse.put", Method: 0x0200, Effect: operation.Write, Route: "PUT " + keyRoute, Summary: "Put a key",
		Text:  "The request body is stored as the value, byte for byte.",
		Needs: func(o *PutOp) []auth.Demand { return appendTokenNeeds(o.appendNeeds(nil), o.Holding) },
	}
	Get = operation.Call[GetRequest, GetResult]{
		Name: "warehouse.get", Method: 0x0201, Route: "GET " + keyRoute, Summary: "Get a key",
		Text:  "Returns JSON with the value in base64. With raw=true, returns the raw value, with the revisions in headers.",
		Needs: func(r *GetRequest) []auth.Demand { return []auth.Demand{OnKey(auth.Read, r.Key)} },
	}
	WatchKey = operation.Stream[WatchKeyRequest, GetResult]{
		Name: "warehouse.key_watch", Method: 0x0203, Route: "GET " + keyRoute, Summary: "Wait for a key to change", IsWatch: true,
		Text: "With wait, this is a long poll that returns when the key changes after revision or the wait expires. " +
			"With Accept: text/event-stream, it streams the key after each change; intermediate versions may be skipped.",
		Needs: func(r *WatchKeyRequest) []auth.Demand { return []auth.Demand{OnKey(auth.Watch, r.Key)} },
	}
	Delete = operation.Call[DeleteOp, DeleteResult]{
		Name: "warehouse.delete", Method: 0x0202, Effect: operation.Write, Route: "DELETE " + keyRoute, Summary: "Delete a key",
		Text: "Deleting a key that does not exist succeeds and changes nothing.", Needs: (*DeleteOp).needs,
	}
	DeleteRange = operation.Call[DeleteOp, DeleteResult]{
		Name: "warehouse.delete_range", Long: true, Method: 0x0205,
		Effect: operation.Write, Route: "DELETE " + route + "/kv", Summary: "Delete keys",
		Text:  "Deletes the keys with a prefix, or from start (inclusive) to end (exclusive), in one revision. One of prefix, start and all is required. With dry_run, returns the number of matching keys and the first of them without deleting.",
		Needs: (*DeleteOp).needs,
	}
	Range = operation.Call[RangeRequest, RangeResult]{
		Name: "warehouse.range", Method: 0x0208, Effect: operation.ReadMuch, Route: "GET " + route + "/kv", Summary: "List keys", Partial: true,
		Text:  "Returns a page of the keys with a prefix, or from start (inclusive) to end (exclusive), in byte order. All pages are read at the revision of the first page.",
		Needs: func(r *RangeRequest) []auth.Demand { return []auth.Demand{OnKeys(auth.Read, r.Span)} },
	}
	Tree = operation.Call[TreeRequest, TreeLevel]{
		Name: "warehouse.tree", Method: 0x0220, Route: "GET " + route + "/tree", Summary: "List one level of the key tree", Partial: true,
		Text: "Returns the direct children of a prefix in byte order: keys, and folders with their key counts. " +
			"The cost depends on the number of children, not on the number of keys below them.",
		Needs: func(r *TreeRequest) []auth.Demand { return []auth.Demand{OnKeys(auth.Read, Prefix(r.Prefix))} },
	}
	Copy = operation.Call[CopyRequest, Copied]{
		Name: "warehouse.copy", Long: true, Method: 0x0221, Effect: operation.Write,
		Route: "POST " + route + "/copy", Summary: "Copy or rename a key or a folder",
		Text: "The copy is atomic and creates one revision. The maximum is 100,000 keys and 64 MiB; copy a larger folder one subfolder at a time. A name with a trailing slash is a folder with everything in it; any other name is a single key. " +
			"The new keys are attached to the same leases as the originals and start with an empty history. " +
			`Example: {"from":"app/","to":"old/app/","dry_run":true}.`,
		Needs: (*CopyRequest).needs,
	}
	GetHistory = operation.Call[HistoryRequest, HistoryResult]{
		Name: "warehouse.history", Method: 0x021f, Effect: operation.ReadMuch,
		Route: "GET " + route + "/history/{key...}", Summary: "Get the history of a key",
		Text:  "Returns the versions of a key, newest first and including deletions, each with its author, time and revision.",
		Needs: func(r *HistoryRequest) []auth.Demand { return []auth.Demand{OnKey(auth.Read, r.Key)} },
	}
	// Transact executes a Txn.
	Transact = operation.Call[Txn, TxnResult]{
		Name: "warehouse.txn", Joins: true, Method: 0x0209, Effect: operation.Write,
		Route: "POST " + route + "/txn", Summary: "Run a key-value transaction",
		Text: "Runs the operations in the then branch if all conditions are true, and those in the else branch otherwise, atomically at one revision. Each key may be written only once. A transaction without writes is a read. " +
			`Example: {"if":[{"key":"app/owner","target":"create_revision","number":0}],"then":[{"put":{"key":"app/owner","text":"me","ttl":"30s"}}],"else":[{"range":{"key":"app/owner"}}]} ` +
			"creates app/owner if it does not exist, and reads it otherwise.",
		Needs: (*Txn).Needs,
	}
	Watch = operation.Stream[WatchRequest, WatchBatch]{
		Name: "warehouse.watch", Method: 0x0204, Route: "GET " + route + "/watch", Summary: "Watch keys", IsWatch: true,
		Text: "Returns the changes after revision. With Accept: text/event-stream, it streams put, delete and progress events, whose IDs are revisions to resume from " +
			"(Last-Event-ID). Otherwise it is a long poll that returns the changes and the revision for the next request.",
		Needs: func(r *WatchRequest) []auth.Demand {
			span := Span{Key: r.Start, End: r.End}
			if len(r.End) == 0 && !r.Exact {
				span = FromKey(r.Start)
			}
			return []auth.Demand{OnKeys(auth.Watch, span)}
		},
	}
	WatchFolder = operation.Stream[WatchFolderRequest, FolderStep]{
		Name: "warehouse.folder_watch", Method: 0x020f, Route: "GET " + route + "/folders/{path...}", Summary: "Watch a folder", IsWatch: true,
		Text: "The path must end with a slash. With Accept: text/event-stream, it streams a list event with the existing keys, followed by created, modified and " +
			"deleted events, whose IDs are revisions to resume from. Otherwise it returns the existing keys or, with revision, long-polls for later changes for up to wait.",
		Needs: func(r *WatchFolderRequest) []auth.Demand {
			return []auth.Demand{OnKeys(auth.Watch, Prefix([]byte(r.Path)))}
		},
	}
)

func (o *DeleteOp) needs() []auth.Demand {
	return appendTokenNeeds(o.appendNeeds(nil), o.Holding)
}

func (r *CopyRequest) needs() []auth.Demand {
	from, to := r.Spans()
	needs := []auth.Demand{OnKeys(auth.Read, from), OnKeys(auth.Write, to)}
	if r.Move {
		needs = append(needs, OnKeys(auth.Delete, from))
	}
	if r.DryRun {
		needs = append(needs, OnKeys(auth.Read, to)) // a dry run reveals key names
	}
	return needs
}
