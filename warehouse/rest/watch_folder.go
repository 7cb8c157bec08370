package rest

import (
	"context"

	"github.com/gin-gonic/gin"

	"nekoq/services/errs"
	"nekoq/services/httpapi"
	"nekoq/services/operation"
	"nekoq/warehouse"
	"nekoq/warehouse/api"
)

// watchFolder serves a watch on a folder, which is a key prefix that ends with a slash. A stream starts
// with a list event for the existing keys, unless it resumes, and continues with created, modified and
// deleted events. A poll without a revision returns the existing keys. With a revision it returns the
// later changes, and waits for them if wait is set.
func watchFolder(c *gin.Context, open func(context.Context, *api.WatchFolderRequest) (operation.Source[api.FolderStep], error)) error {
	after, resumes, wait, err := parseWatchParams(c)
	if err == nil && resumes && after == 0 && !httpapi.WantsStream(c) {
		err = errs.Invalid("revision", 0, "1 or more; omit it to list the existing keys")
	}
	if err != nil {
		return err
	}
	src, err := open(c.Request.Context(), &api.WatchFolderRequest{Path: httpapi.Param(c, "path"), Revision: after})
	if err != nil {
		return err
	}
	defer src.Close()
	if httpapi.WantsStream(c) {
		listing := after == 0
		httpapi.Stream(c, func(ctx context.Context) ([]httpapi.Event, error) {
			step, err := src.Next(ctx)
			if err != nil {
				return nil, err
			}
			defer func() { listing = false }()
			return folderEvents(step, listing), nil
		})
		return nil
	}

	owned := operation.Own[*warehouse.Folder](c.Request.Context(), src)
	defer owned.Release()
	f, step := owned.Source, &api.FolderStep{}
	switch {
	case !resumes:
		step, err = f.Next(owned.Context)
	case wait.For == 0:
		step, err = f.Past(owned.Context)
	default:
		_, err = httpapi.LongPoll(owned.Context, wait.For, func(ctx context.Context) error {
			for {
				next, err := f.Next(ctx)
				if err != nil {
					return err
				}
				if step = next; len(step.Events) > 0 {
					return nil
				}
			}
		})
	}
	if err == nil {
		err = owned.Check()
	}
	if err != nil {
		return err
	}
	step.Revision = f.Revision()
	b := newObjectBuffer()
	b.step(step, !resumes)
	b.send(c)
	return nil
}

func (b *buffer) step(step *api.FolderStep, listing bool) {
	b.uint("revision", step.Revision)
	if listing {
		b.array("existing", len(step.Events), func(i int) { b.kv(&step.Events[i].KV, true /* withValue */) })
		return
	}
	b.array("events", len(step.Events), func(i int) {
		b.text("type", string(step.Events[i].Kind))
		b.kv(&step.Events[i].KV, true /* withValue */)
	})
}

// folderEvents converts a step to server-sent events. Only the last event of a revision has an ID, so a
// client never resumes in the middle of a revision.
func folderEvents(step *api.FolderStep, listing bool) []httpapi.Event {
	switch {
	case listing:
		return []httpapi.Event{{ID: step.Revision, Type: "list", Data: eventData(func(b *buffer) { b.step(step, true /* listing */) })}}
	case len(step.Events) == 0:
		return []httpapi.Event{progressEvent(step.Revision)}
	}

	out := make([]httpapi.Event, len(step.Events))
	for i := range step.Events {
		e := &step.Events[i]
		out[i] = httpapi.Event{Type: string(e.Kind), Data: eventData(func(b *buffer) { b.kv(&e.KV, true /* withValue */) })}
		if i+1 == len(step.Events) || step.Events[i+1].KV.ModRevision != e.KV.ModRevision {
			out[i].ID = e.KV.ModRevision
		}
	}
	return out
}
