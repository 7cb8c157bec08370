package client

import (
	"context"
	"iter"

	"nekoq/services/operation"
	"nekoq/warehouse/api"
)

type (
	// KeyChild is a key or a folder of the tree of keys.
	KeyChild = api.TreeChild
	// KeyCopy is the request of KV.Copy, and KeyCopied its result.
	KeyCopy   = api.CopyRequest
	KeyCopied = api.Copied
)

// Policies for destination keys of a copy that already exist.
const (
	RefuseExisting  = api.RefuseExisting
	SkipExisting    = api.SkipExisting
	ReplaceExisting = api.ReplaceExisting
)

// Tree iterates over the direct children of a prefix: keys, and folders with their key counts. Its cost
// depends on the number of children, not on the number of keys below them. It ends after the first error.
// Options: Stale, and WithLimit for the page size.
func (k *KV) Tree(ctx context.Context, prefix string, opts ...KVOption) iter.Seq2[KeyChild, error] {
	req := api.TreeRequest{Prefix: []byte(prefix), Limit: defaultPageKeys}
	for _, o := range opts {
		switch o.kind {
		case optStale:
			req.Stale = true
		case optLimit:
			req.Limit = int(o.number)
		default:
			return func(yield func(KeyChild, error) bool) { yield(KeyChild{}, o.unsupportedError("Tree")) }
		}
	}

	pages := paginate(ctx, k.client(), &api.Tree, &req, func(req *api.TreeRequest, resp *api.TreeLevel) bool {
		if resp.More {
			req.After = resp.Children[len(resp.Children)-1].Name
		}
		return resp.More
	})
	return itemsOf(pages, func(page *api.TreeLevel) []KeyChild { return page.Children })
}

// Copy atomically copies or moves a key, or a folder with everything below it.
func (k *KV) Copy(ctx context.Context, req KeyCopy) (KeyCopied, error) {
	return value(Call(ctx, k.client(), &api.Copy, &req))
}

// paginate iterates over the pages of a list. next updates the request for the following page, and
// reports whether there is one. The iteration ends after the first error.
func paginate[Q, A any](
	ctx context.Context, c *Client, call *operation.Call[Q, A], first *Q, next func(req *Q, resp *A) bool,
) iter.Seq2[*A, error] {
	return func(yield func(*A, error) bool) {
		req := *first
		for {
			page, err := Call(ctx, c, call, &req)
			if !yield(page, err) || err != nil || !next(&req, page) {
				return
			}
		}
	}
}

// itemsOf iterates over the items of all pages. The iteration ends after the first error.
func itemsOf[P, T any](pages iter.Seq2[P, error], items func(P) []T) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for page, err := range pages {
			if err != nil {
				var zero T
				yield(zero, err)
				return
			}
			for _, item := range items(page) {
				if !yield(item, nil) {
					return
				}
			}
		}
	}
}

// appendPages appends the items on all pages of a list to all. page is the Page that req embeds. split
// returns the items of a response and its next page token.
func appendPages[Q, A, T any](
	ctx context.Context, c *Client, all []T, call *operation.Call[Q, A], req *Q, page *operation.Page, split func(*A) ([]T, string),
) ([]T, error) {
	return operation.AppendPages(all, page, func() (*A, error) { return Call(ctx, c, call, req) }, split)
}
