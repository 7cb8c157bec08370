package warehouse

import (
	"context"
	"strconv"
	"strings"

	"nekoq/services/errs"
	"nekoq/warehouse/api"
)

// Folder is a list-then-watch on a key prefix that ends with a slash. It delivers the existing keys and
// then every later change. It must be read by a single goroutine.
type Folder struct {
	s    *Service
	w    *Watcher
	span api.Span
	path string
}

// maxFolderKeys limits the size of a watched folder, because the first step lists all its keys.
const maxFolderKeys = 100_000

// WatchFolder starts watching a folder. If req.Revision is set, it skips the listing and resumes after that revision.
func (s *Service) WatchFolder(ctx context.Context, req *api.WatchFolderRequest) (*Folder, error) {
	if !strings.HasSuffix(req.Path, "/") {
		return nil, errs.Invalid("path", req.Path, "a path that ends with /")
	}
	f := &Folder{s: s, span: api.Prefix([]byte(req.Path)), path: req.Path}
	if err := s.checkSpan(&f.span); err != nil {
		return nil, err
	}
	if req.Revision == 0 {
		return f, nil
	}
	return f, f.watch(ctx, req.Revision)
}

func (f *Folder) watch(ctx context.Context, after uint64) (err error) {
	start, end := f.span.Bounds()
	f.w, err = f.s.Watch(ctx, &api.WatchRequest{Start: start, End: end, After: after})
	return err
}

// Next first returns the existing keys, and then blocks for changes. After the listing, a step without
// events only reports progress.
func (f *Folder) Next(ctx context.Context) (*api.FolderStep, error) {
	if f.w == nil {
		return f.listAndWatch(ctx)
	}
	return folderStep(f.w.Next(ctx))
}

// Past returns a batch of historical changes without waiting for new ones. The watch must have been
// started with a revision.
func (f *Folder) Past(ctx context.Context) (*api.FolderStep, error) { return folderStep(f.w.Past(ctx)) }

func folderStep(b api.WatchBatch, err error) (*api.FolderStep, error) {
	if err != nil {
		return nil, err
	}

	out := &api.FolderStep{Revision: b.Revision, Events: make([]api.FolderEvent, len(b.Events))}
	for i := range b.Events {
		e := &b.Events[i]
		kind := api.FolderModified
		switch {
		case e.Kind == api.EventDelete:
			kind = api.FolderDeleted
		case e.KV.Version == 1:
			kind = api.FolderCreated
		}
		out.Events[i] = api.FolderEvent{Kind: kind, KV: e.KV}
	}
	return out, nil
}

// listAndWatch reads the folder and starts the watch after the revision of that read.
func (f *Folder) listAndWatch(ctx context.Context) (*api.FolderStep, error) {
	res, err := f.s.Range(ctx, &api.RangeRequest{Span: f.span, Limit: maxFolderKeys})
	if err != nil {
		return nil, err
	}
	if res.More {
		return nil, errs.New(errs.TooLarge, "path: folder %q has %d keys; the maximum for a watched folder is %d",
			f.path, res.Count, maxFolderKeys).
			With(errs.Detail{Field: "path", Value: strconv.FormatUint(res.Count, 10) + " keys", Limit: strconv.Itoa(maxFolderKeys) + " keys"})
	}
	if err := f.watch(ctx, res.Revision); err != nil {
		return nil, err
	}

	out := &api.FolderStep{Revision: res.Revision, Events: make([]api.FolderEvent, len(res.Items))}
	for i := range res.Items {
		out.Events[i] = api.FolderEvent{Kind: api.FolderExisting, KV: res.Items[i]}
	}
	return out, nil
}

// Revision returns the revision after which a new watch can resume.
func (f *Folder) Revision() uint64 {
	if f.w == nil {
		return 0
	}
	return f.w.From()
}

// Close ends the watch.
func (f *Folder) Close() {
	if f.w != nil {
		f.w.Close()
	}
}
