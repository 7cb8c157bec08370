package client

import (
	"context"

	"nekoq/warehouse/areas/api"
)

// Types used by [Areas]. AreaChanges is the request of Areas.Update, and AreaUpdate is a message of an AreaWatch.
type (
	Area        = api.Area
	AreaChanges = api.UpdateRequest
	AreaUpdate  = api.Change
)

// Areas manages the tree of areas, whose root is "default".
type Areas struct{ c *Client }

// Areas returns the API of areas.
func (c *Client) Areas() Areas { return Areas{c: c} }

// Create creates an area below parent. An empty parent means the root.
func (a Areas) Create(ctx context.Context, name, parent, description string) (Area, error) {
	return value(Call(ctx, a.c, &api.Create, &api.CreateRequest{Name: name, Parent: parent, Description: description}))
}

// Get returns an area.
func (a Areas) Get(ctx context.Context, name string) (Area, error) {
	return value(Call(ctx, a.c, &api.Get, &api.GetRequest{Name: name}))
}

// Update changes an area's parent, description or both.
func (a Areas) Update(ctx context.Context, r AreaChanges) (Area, error) {
	return value(Call(ctx, a.c, &api.Update, &r))
}

// Delete deletes an area, which must be unused and have no children.
func (a Areas) Delete(ctx context.Context, name string) error {
	_, err := Call(ctx, a.c, &api.Delete, &api.DeleteRequest{Name: name})
	return err
}

// DeleteAt is like Delete, but fails unless the area is at the given revision.
func (a Areas) DeleteAt(ctx context.Context, name string, revision uint64) error {
	_, err := Call(ctx, a.c, &api.Delete, &api.DeleteRequest{Name: name, IfRevision: &revision})
	return err
}

// Levels returns the names of an area and its ancestors, ending with the root.
func (a Areas) Levels(ctx context.Context, name string) ([]string, error) {
	l, err := value(Call(ctx, a.c, &api.GetLevels, &api.GetRequest{Name: name}))
	return l.Levels, err
}

// List returns the direct children of parent, sorted by name. An empty parent lists all areas.
func (a Areas) List(ctx context.Context, parent string) ([]Area, error) {
	r := api.ListRequest{Parent: parent}
	return appendPages(ctx, a.c, []Area{}, &api.List, &r, &r.Page, func(l *api.AreaList) ([]Area, string) {
		return l.Areas, l.NextPageToken
	})
}

// Watch watches the tree until ctx ends. The first update is the whole tree, and later ones are changes.
// If the tree changed while the connection was lost, the whole tree is sent again.
func (a Areas) Watch(ctx context.Context) (*AreaWatch, error) {
	w := &AreaWatch{}
	m, err := Watch(ctx, a.c, &api.Watch, func() *api.WatchRequest { return &api.WatchRequest{Revision: w.revision} })
	if err != nil {
		return nil, err
	}
	w.Messages = m
	return w, nil
}

// AreaWatch is a watch of the area tree. Only one goroutine may read it.
type AreaWatch struct {
	*Messages[AreaUpdate]
	revision *uint64 // of the last update that Next returned
}

// Next waits for the next update. After a context error it may be called again.
func (w *AreaWatch) Next(ctx context.Context) (AreaUpdate, error) {
	u, err := value(w.Messages.Next(ctx))
	if err == nil {
		w.revision = &u.Revision
	}
	return u, err
}
