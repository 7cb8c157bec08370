// Package rest serves the key-value operations whose HTTP format is not the plain JSON of their api
// types: keys with raw bodies, ranges, watches and transactions.
//
// A key is the percent-decoded rest of the path, including slashes. It must be valid UTF-8, because JSON
// cannot represent other bytes; the client port accepts any. Responses on hot paths are encoded by hand,
// and schemas.go describes them for the OpenAPI document. Package server registers the handlers.
package rest

import (
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"nekoq/services/httpapi"
	"nekoq/warehouse"
	"nekoq/warehouse/api"
	"nekoq/warehouse/form"
	"nekoq/warehouse/internal/table"
)

// Forms returns the custom HTTP handlers. limits returns the service's current settings, which can change
// at run time.
func Forms(limits func() warehouse.Config) []httpapi.Form {
	return []httpapi.Form{
		httpapi.FormOf(&api.Put, documentPut, httpapi.OrFail(put)),
		httpapi.FormOf(&api.Get, documentKey[keyAnswer]("raw", "revision", "stale"), httpapi.OrFail(get)),
		httpapi.FormOfStream(&api.WatchKey, documentKey[keyAnswer]("raw", "revision", "wait"), httpapi.OrFail(watchKey)),
		httpapi.FormOf(&api.Delete, documentDelete, httpapi.OrFail(deleteKey)),
		httpapi.FormOf(&api.DeleteRange, document[deletedKeys](rangeParams, "all", "dry_run", fencingParams), httpapi.OrFail(deleteRange)),
		httpapi.FormOf(&api.Range, document[keyList](rangeParams, listParams), httpapi.OrFail(list(limits))),
		httpapi.FormOf(&api.GetHistory, documentKey[keyHistory]("stale", "before", "limit", "values"), httpapi.OrFail(history(limits))),
		httpapi.FormOfStream(&api.Watch, document[keyEvents](rangeParams, "key", "revision", "wait", "prev", "values"), httpapi.OrFail(watch)),
		httpapi.FormOfStream(&api.WatchFolder, documentFolder, httpapi.OrFail(watchFolder)),

		httpapi.FormWith(&api.Transact, (*form.Txn).Txn, func(_ *form.Txn, resp *api.TxnResult) *form.Result { return form.ResultOf(resp) }),
		httpapi.FormWith(&api.Diff, diffRequest, func(_ *form.DiffRequest, resp *api.Differences) *form.Differences {
			return form.DifferencesOf(resp)
		}),
		httpapi.FormWith(&api.RollBack, func(req *form.RollbackRequest) (*api.RollbackRequest, error) {
			span, err := req.Span.Span("key")
			return &api.RollbackRequest{
				Span: span, Revision: req.Revision, StoreRevision: req.StoreRevision, IfUnchangedSince: req.IfUnchangedSince, DryRun: req.DryRun,
			}, err
		}, func(_ *form.RollbackRequest, resp *api.Rollback) *api.Rollback { return resp }),
		httpapi.FormWith(&api.Tree, (*form.TreeRequest).Tree, func(req *form.TreeRequest, resp *api.TreeLevel) *form.TreeLevel {
			return form.LevelOf(req.Prefix, resp)
		}),
		httpapi.FormWith(&api.Copy, (*form.CopyRequest).Copy, func(_ *form.CopyRequest, resp *api.Copied) *api.Copied { return resp }),
	}
}

// params maps each query parameter to its OpenAPI type and description.
var params = map[string][2]string{
	"prefix": {"string", "Select the keys with this prefix."},
	"start":  {"string", "First key of the range (inclusive). Cannot be combined with prefix."},
	"end":    {"string", "End of the range (exclusive). If omitted, the range extends to the last key. Cannot be combined with prefix."},
	"key":    {"string", "Select a single key."},
	"raw":    {"boolean", "Return the raw value instead of JSON."},
	"revision": {
		"integer",
		"Revision to read at. For a long poll or watch, the last revision that the caller saw; if omitted, only future changes are returned.",
	},
	"wait":      {"string", "Long poll: maximum time to wait for a change, such as 30s. If omitted, the request returns immediately."},
	"prev":      {"boolean", "Include the previous version with each change."},
	"before":    {"integer", "Return only versions older than this revision. To page, pass the last mod_revision of the previous page."},
	"values":    {"boolean", "Set to false to omit the values."},
	"all":       {"boolean", "Delete all keys, in place of a prefix or range."},
	"dry_run":   {"boolean", "Return the number of matching keys, and the first of them, without deleting anything."},
	"keys_only": {"boolean", "Omit the values."},
	"brief":     {"boolean", "Return brief_items in place of items, which halves the time that a client needs to read a long list."},
	"count":     {"boolean", "Also return the number of keys in the whole range."},
	"limit": {
		"integer",
		"Maximum entries per page. Defaults to warehouse.default_list_limit and cannot exceed warehouse.max_list_limit.",
	},
	"page_token":  {"string", "The next_page_token of the previous page of the same query."},
	"if_revision": {"integer", "Apply only if the key is at this mod revision. 0 requires that the key does not exist."},
	"ttl":         {"string", "Delete the key after this time, such as 30s. Minimum 1s. A put without ttl makes the key permanent."},
	"lease":       {"string", "Attach the key to this lease, so that it is deleted when the lease ends. Cannot be combined with ttl."},
	"if_lock":     {"string", "Apply only while this lock is held with the given token."},
	"if_election": {"string", "Apply only while this election is led with the given token."},
	"token":       {"integer", "Fencing token for if_lock or if_election. An outdated token is rejected with stale_token."},
}

// paramBytes holds the size limits of parameters whose request field has a different name.
var paramBytes = map[string]int{"prefix": table.MaxKey, "start": table.MaxKey, "key": table.MaxKey}

const (
	rangeParams   = "prefix start end"
	listParams    = "revision stale keys_only brief count limit page_token"
	fencingParams = "if_lock if_election token"
)

// document returns a function that adds query parameters and the response type A to an OpenAPI operation.
// Each element of names may list several parameters, separated by spaces.
func document[A any](names ...string) func(*httpapi.Server, *huma.Operation) {
	return func(s *httpapi.Server, doc *huma.Operation) {
		for _, name := range strings.Fields(strings.Join(names, " ")) {
			p := &huma.Param{Name: name, In: "query", Description: params[name][1], Schema: &huma.Schema{Type: params[name][0]}}
			if maxBytes, ok := paramBytes[name]; ok {
				p.Schema.MaxLength = &maxBytes
			}
			if name == "stale" {
				p = httpapi.StaleParam()
			}
			doc.Parameters = append(doc.Parameters, p)
		}
		doc.Responses["200"] = httpapi.JSON[A](s, "OK")
	}
}

// documentKey is like document, for an operation with a key in its path. If the first name is "raw", it
// also documents the raw response and ETags.
func documentKey[A any](names ...string) func(*httpapi.Server, *huma.Operation) {
	return func(s *httpapi.Server, doc *huma.Operation) {
		pathParam(doc, "key", "The key. It spans the rest of the path and may contain slashes.")
		document[A](names...)(s, doc)
		if names[0] == "raw" {
			doc.Responses["200"].Content["application/octet-stream"] = rawValue()
			httpapi.ReadTags(doc)
		}
	}
}

func pathParam(doc *huma.Operation, name, text string) {
	doc.Parameters = append(doc.Parameters, &huma.Param{
		Name:        name,
		In:          "path",
		Required:    true,
		Description: text,
		Schema:      &huma.Schema{Type: "string"},
	})
}

func documentPut(s *httpapi.Server, doc *huma.Operation) {
	documentKey[written]("if_revision", "ttl", "lease", fencingParams)(s, doc)
	httpapi.WriteTags(doc)
	doc.RequestBody = &huma.RequestBody{
		Description: "The value to store.", Content: map[string]*huma.MediaType{"application/octet-stream": rawValue()},
	}
}

func rawValue() *huma.MediaType {
	return &huma.MediaType{Schema: &huma.Schema{Type: "string", Format: "binary"}}
}

func documentDelete(s *httpapi.Server, doc *huma.Operation) {
	documentKey[deletedKey]("if_revision", fencingParams)(s, doc)
	httpapi.WriteTags(doc)
}

func documentFolder(s *httpapi.Server, doc *huma.Operation) {
	pathParam(doc, "path", "The folder, including the trailing slash. It spans the rest of the path.")
	document[folderStep]("revision", "wait")(s, doc)
}

func diffRequest(req *form.DiffRequest) (*api.DiffRequest, error) {
	out := &api.DiffRequest{Span: api.FromKey([]byte{0}), From: req.From, To: req.To, Limit: req.Limit} // every key
	if req.Span == (form.Span{}) {
		return out, nil
	}
	var err error
	out.Span, err = req.Span.Span("key")
	return out, err
}
