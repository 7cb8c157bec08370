package api

import (
	"nekoq/services/auth"
	"nekoq/services/operation"
)

const oneKey = route + "/kv/{key...}"

// The operations on keys.
var (
	Put = operation.Call[PutOp, PutResult]{
		Name: "warehouse.put", Method: 0x0200, Effect: operation.Write, Route: "PUT " + oneKey, Summary: "Put a key",
		Text:  "The body is the value, byte for byte.",
		Needs: func(o *PutOp) []auth.Demand { return appendHolding(o.appendNeeds(nil), o.Holding) },
	}
	Get = operation.Call[GetRequest, GetResult]{
		Name: "warehouse.get", Method: 0x0201, Route: "GET " + oneKey, Summary: "Get a key",
		Text:  "JSON with the value in base64, or with raw=true the bytes with the revisions in headers.",
		Needs: func(r *GetRequest) []auth.Demand { return []auth.Demand{OnKey(auth.Read, r.Key)} },
	}
	WatchKey = operation.Stream[WatchKeyRequest, GetResult]{
		Name: "warehouse.key_watch", Method: 0x0203, Route: "GET " + oneKey, Summary: "Wait for a key",
		Text: "With wait it is a long poll: it answers when the key has changed after revision, or at the end of the wait. " +
			"With Accept: text/event-stream it tells the key after each change; what came in between may be left out.",
		Needs: func(r *WatchKeyRequest) []auth.Demand { return []auth.Demand{OnKey(auth.Watch, r.Key)} },
	}
	Delete = operation.Call[DeleteOp, DeleteResult]{
		Name: "warehouse.delete", Method: 0x0202, Effect: operation.Write, Route: "DELETE " + oneKey, Summary: "Delete a key",
		Text: "Deleting a key that does not exist is no error and changes nothing.", Needs: (*DeleteOp).needs,
	}
	DeleteRange = operation.Call[DeleteOp, DeleteResult]{
		Name: "warehouse.delete_range", Long: true, Method: 0x0205, Effect: operation.Write, Route: "DELETE " + route + "/kv", Summary: "Delete keys",
		Text:  "Those with a prefix, or from start up to but not including end, as one revision. One of the two must be named. With dry_run it only tells how many there are, and the first.",
		Needs: (*DeleteOp).needs,
	}
	Range = operation.Call[RangeRequest, RangeResult]{
		Name: "warehouse.range", Method: 0x0208, Effect: operation.ReadMuch, Route: "GET " + route + "/kv", Summary: "List keys", Partial: true,
		Text:  "A page of the keys with a prefix, or from start up to but not including end, in byte order. All pages show the revision of the first.",
		Needs: func(r *RangeRequest) []auth.Demand { return []auth.Demand{OnKeys(auth.Read, r.Span)} },
	}
	Tree = operation.Call[TreeRequest, TreeLevel]{
		Name: "warehouse.tree", Method: 0x0220, Route: "GET " + route + "/tree", Summary: "List one level of the tree of keys", Partial: true,
		Text: "What stands directly below a prefix, in byte order: keys, and folders with the number of keys in them. " +
			"It costs what these children cost, however many keys there are below them.",
		Needs: func(r *TreeRequest) []auth.Demand { return []auth.Demand{OnKeys(auth.Read, Prefix(r.Prefix))} },
	}
	Copy = operation.Call[CopyRequest, Copied]{
		Name: "warehouse.copy", Long: true, Method: 0x0221, Effect: operation.Write, Route: "POST " + route + "/copy", Summary: "Copy or rename a key or a folder",
		Text: "As one new revision: all or nothing, up to 100,000 keys and 64 MiB; copy the folders of a larger one one by one. Names end with a slash (a folder with all below it) or don't (one key). " +
			"The new keys hang on the leases of the old ones; their history begins anew. " +
			`Such as {"from":"app/","to":"old/app/","dry_run":true}.`,
		Needs: (*CopyRequest).needs,
	}
	GetHistory = operation.Call[HistoryRequest, HistoryResult]{
		Name: "warehouse.history", Method: 0x021f, Effect: operation.ReadMuch, Route: "GET " + route + "/history/{key...}", Summary: "History of a key",
		Text:  "The versions of a key, newest first, deletions included: who, when, at which revision.",
		Needs: func(r *HistoryRequest) []auth.Demand { return []auth.Demand{OnKey(auth.Read, r.Key)} },
	}
	// Transact carries a Txn out.
	Transact = operation.Call[Txn, TxnResult]{
		Name: "warehouse.txn", Joins: true, Method: 0x0209, Effect: operation.Write, Route: "POST " + route + "/txn", Summary: "Carry out a transaction",
		Text: "When all conditions hold, the operations of then, else those of else, all at one revision. A key may be written once. One without writes is a read. " +
			`Such as {"if":[{"key":"app/owner","target":"create_revision","number":0}],"then":[{"put":{"key":"app/owner","text":"me","ttl":"30s"}}],"else":[{"range":{"key":"app/owner"}}]}: ` +
			"app/owner becomes me if it is not there, else it is read.",
		Needs: (*Txn).Needs,
	}
	Watch = operation.Stream[WatchRequest, WatchBatch]{
		Name: "warehouse.watch", Method: 0x0204, Route: "GET " + route + "/watch", Summary: "Watch keys",
		Text: "The changes after revision. With Accept: text/event-stream a stream of put, delete and progress events, whose ids are revisions to resume from " +
			"(Last-Event-ID); else a long poll that answers with the changes and the revision for the next call.",
		Needs: func(r *WatchRequest) []auth.Demand {
			span := Span{Key: r.Start, End: r.End}
			if len(r.End) == 0 && !r.Exact {
				span = FromKey(r.Start)
			}
			return []auth.Demand{OnKeys(auth.Watch, span)}
		},
	}
	WatchFolder = operation.Stream[WatchFolderRequest, FolderStep]{
		Name: "warehouse.folder_watch", Method: 0x020f, Route: "GET " + route + "/folders/{path...}", Summary: "Watch a folder",
		Text: "The path ends with a slash. With Accept: text/event-stream a stream: an event of type list with the keys that exist, then created, modified and " +
			"deleted, whose ids are revisions to resume from. Else the existing keys, or with revision what changed after it, waiting up to wait.",
		Needs: func(r *WatchFolderRequest) []auth.Demand {
			return []auth.Demand{OnKeys(auth.Watch, Prefix([]byte(r.Path)))}
		},
	}
)

func (o *DeleteOp) needs() []auth.Demand {
	return appendHolding(o.appendNeeds(nil), o.Holding)
}

func (r *CopyRequest) needs() []auth.Demand {
	from, to := r.Spans()
	d := []auth.Demand{OnKeys(auth.Read, from), OnKeys(auth.Write, to)}
	if r.Move {
		d = append(d, OnKeys(auth.Delete, from))
	}
	if r.DryRun {
		d = append(d, OnKeys(auth.Read, to)) // it tells names
	}
	return d
}
