package client

import (
	"context"
	"strings"

	"nekoq/services/errs"
	"nekoq/warehouse/api"
)

// FolderEvent reports an existing key or a change in a watched folder, and FolderKind is its kind.
type (
	FolderEvent = api.FolderEvent
	FolderKind  = api.FolderKind
)

// Kinds of FolderEvent. FolderExisting occurs only in the first result of Next.
const (
	FolderExisting = api.FolderExisting
	FolderCreated  = api.FolderCreated
	FolderModified = api.FolderModified
	FolderDeleted  = api.FolderDeleted
)

// WatchFolder watches the keys below a path that ends with a slash. The first call of Next returns the
// existing keys, if any, and later calls return changes. Changes arrive in order, without gaps or
// duplicates, even across the loss of a connection or server.
func (k *KV) WatchFolder(ctx context.Context, path string) (*FolderWatch, error) {
	if !strings.HasSuffix(path, "/") {
		return nil, errs.Invalid("path", path, "a path that ends with /")
	}
	w := &FolderWatch{req: api.WatchFolderRequest{Path: path}}
	m, err := Watch(ctx, k.client(), &api.WatchFolder, func() *api.WatchFolderRequest { return &w.req })
	if err != nil {
		return nil, err
	}
	w.Messages = m
	return w, nil
}

// FolderWatch is a watch of a folder of keys. Only one goroutine may read it.
type FolderWatch struct {
	*Messages[api.FolderStep]
	req api.WatchFolderRequest // Revision tracks the last revision received in full
}

// Next returns the existing keys on the first call, and waits for changes on later calls.
func (w *FolderWatch) Next(ctx context.Context) ([]FolderEvent, error) {
	for {
		step, err := w.Messages.Next(ctx)
		if err != nil {
			return nil, err
		}
		if step.Revision <= w.req.Revision {
			continue // the start message of a reopened stream
		}
		first := w.req.Revision == 0
		w.req.Revision = step.Revision
		if first || len(step.Events) > 0 {
			return step.Events, nil
		}
	}
}

// Revision returns the key revision up to which all changes were delivered.
func (w *FolderWatch) Revision() uint64 { return w.req.Revision }
