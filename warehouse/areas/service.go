// Package areas manages areas, the namespaces by which services group their resources. Areas form a tree
// whose root is "default".
//
// The package validates changes to the tree, lists an area's ancestors, and serves watches. Every read
// view has the tree in memory, so queries do not read the tables.
//
// A Service is safe for concurrent use, but a Watcher must be read by a single goroutine.
package areas

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"nekoq/internal/share"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
	"nekoq/warehouse/areas/api"
	"nekoq/warehouse/areas/internal/table"
	"nekoq/warehouse/internal/creations"
)

// Topic is the event topic for changes of areas.
const Topic = table.Topic

// Tree is an immutable snapshot of all areas. It is cheap to obtain.
type Tree = table.Tree

// Register declares the tables and commands of areas. Other services use the result during their own
// registration, on every node.
func Register(reg *state.Registry) *Registered { return &Registered{hooks: table.Register(reg)} }

// Registered connects the appliers of other services to areas.
type Registered struct{ hooks *table.Hooks }

// AddUser prevents an area from being deleted while uses reports that it contains resources. name
// describes them in the error, such as "config items".
func (r *Registered) AddUser(name string, uses func(r state.Reader, area string) bool) {
	r.hooks.Add(name, uses)
}

// OnShape sets the function that appliers call after an area is created, moved or deleted.
func (r *Registered) OnShape(f func(tx *state.Tx) error) { r.hooks.OnTreeChange(f) }

// CanMove reports whether a command can give an area another parent.
func CanMove(kind command.Kind) bool { return kind == table.KindUpdate }

// OnCreateOrDelete adds a function that appliers call when they create or delete an area.
func (r *Registered) OnCreateOrDelete(f func(tx *state.Tx, area string)) { r.hooks.OnCreateOrDelete(f) }

// Exists reports whether an area exists. Appliers may call it.
func (r *Registered) Exists(s state.Reader, area string) bool { return table.Exists(s, area) }

// Levels returns an area followed by its ancestors, or nil if it does not exist. Appliers may call it.
func (r *Registered) Levels(s state.Reader, area string) []string {
	levels, _ := table.Levels(s, area) // a damaged tree fails every other use of the area
	return levels
}

// Exists reports whether an area exists.
func Exists(s state.Reader, area string) bool { return table.Exists(s, area) }

// TreeOf returns the tree of a view.
func TreeOf(v *state.View) *Tree { return v.Frozen(table.IndexName).(*Tree) }

// Present returns this node's current tree without opening a view, for callers that need it on every request.
func Present(r replica.Viewer) *Tree { return r.Current(table.IndexName).(*Tree) }

// Deps holds the dependencies of a Service.
type Deps struct {
	Replica replica.Replica
	Events  watch.Source
	Auth    auth.Authorizer // nil allows everything
	Logger  *slog.Logger    // not used
}

// Service serves the area operations on one node.
type Service struct {
	replica  replica.Replica
	events   watch.Source
	auth     auth.Authorizer
	cfg      atomic.Pointer[Config]
	watchers share.Counter // open watches by user
	newAreas creations.InFlight

	checker replica.Checker // may be nil
}

// New returns a Service, or an error if cfg is invalid.
func New(d Deps, cfg Config) (*Service, error) {
	if problems := cfg.Validate(); len(problems) > 0 {
		return nil, errors.Join(problems...)
	}
	s := &Service{replica: d.Replica, events: d.Events, auth: d.Auth}
	s.cfg.Store(&cfg)
	return s, nil
}

// SetConfig replaces the settings at run time. Only settings tagged live may change.
func (s *Service) SetConfig(cfg Config) { s.cfg.Store(&cfg) }

// Operations returns the operations that listeners serve.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{
		api.Create.Do(s.Create), api.Get.Do(s.Get), api.List.Do(s.List), api.Update.Do(s.Update), api.Delete.Do(s.Delete),
		api.GetLevels.Do(s.Levels),
		api.Watch.Open(func(ctx context.Context, req *api.WatchRequest) (operation.Source[api.Change], error) {
			return s.Watch(ctx, req)
		}),
	}
}

// Tree returns all areas. If stale is set, it returns this node's local tree without waiting.
func (s *Service) Tree(ctx context.Context, stale bool) (*Tree, error) {
	return replica.Read(ctx, s.replica, replica.ConsistencyOf(stale), TreeOf)
}

// Create creates an area. It fails with already_exists if the name is taken.
func (s *Service) Create(ctx context.Context, req *api.CreateRequest) (*api.Area, error) {
	if err := api.CheckName("name", req.Name); err != nil {
		return nil, err
	}
	req.Parent = cmp.Or(req.Parent, api.Root)
	if err := api.CheckName("parent", req.Parent); err != nil {
		return nil, err
	}
	if err := checkDescription(req.Description); err != nil {
		return nil, err
	}

	t, err := s.Tree(ctx, true /* stale */)
	if err != nil {
		return nil, err
	}
	if _, exists := t.Get(req.Name); !exists {
		release, err := s.admitArea(t, req.Parent)
		if err != nil {
			return nil, err
		}
		defer release()
	}

	return s.write(ctx, table.KindCreate, &table.Create{Name: req.Name, Parent: req.Parent, Description: req.Description})
}

// Update moves an area or changes its description. An update that changes nothing succeeds and keeps the revision.
func (s *Service) Update(ctx context.Context, req *api.UpdateRequest) (*api.Area, error) {
	if err := api.CheckName("name", req.Name); err != nil {
		return nil, err
	}
	if req.Parent == nil && req.Description == nil {
		return nil, errs.New(errs.InvalidArgument, "parent, description: no change specified").
			With(errs.Detail{Field: "parent", Help: "specify parent, description or both"})
	}
	if req.Parent != nil && !(req.Name == api.Root && *req.Parent == "") {
		if err := api.CheckName("parent", *req.Parent); err != nil {
			return nil, err
		}
	}
	if req.Description != nil {
		if err := checkDescription(*req.Description); err != nil {
			return nil, err
		}
	}

	parent, err := s.authorizeMove(ctx, req)
	if err != nil {
		return nil, err
	}
	return s.write(ctx, table.KindUpdate, &table.Update{
		Name:        req.Name,
		Parent:      parent,
		Description: req.Description,
		IfRevision:  req.IfRevision,
	})
}

// Delete removes an area that has no children and contains no resources.
func (s *Service) Delete(ctx context.Context, req *api.DeleteRequest) (*api.Deleted, error) {
	if err := api.CheckName("name", req.Name); err != nil {
		return nil, err
	}
	if err := s.authorizeDelete(ctx, req.Name); err != nil {
		return nil, err
	}

	deletion := &table.Delete{Name: req.Name, IfRevision: req.IfRevision}
	res, warnings, err := replica.SubmitChecked(ctx, s.replica, s.checker, table.KindDelete, record.Encode(deletion))
	if err != nil {
		return nil, err
	}
	deleted, err := record.Decode[table.Area](res.Data)
	if err != nil {
		return nil, err
	}
	return &api.Deleted{Revision: deleted.Revision, Warning: strings.Join(warnings, "; ")}, nil
}

// write proposes a command and returns the affected area.
func (s *Service) write(ctx context.Context, kind command.Kind, payload record.Fields) (*api.Area, error) {
	res, _, err := replica.SubmitChecked(ctx, s.replica, s.checker, kind, record.Encode(payload))
	if err != nil {
		return nil, err
	}

	stored, err := record.Decode[table.Area](res.Data)
	if err != nil {
		return nil, err
	}
	return new(toAPI(stored)), nil
}

// toAPI converts a stored area to its API form.
func toAPI(a table.Area) api.Area {
	return api.Area{
		Name: a.Name, Parent: a.Parent, Description: a.Description, CreatedRevision: a.CreatedRevision, Revision: a.Revision,
		Created: formatTime(a.Created), Updated: formatTime(a.Updated), Actor: a.Actor,
	}
}

// All returns all areas, ordered by name.
func All(t *Tree) []api.Area {
	all := make([]api.Area, 0, t.Len())
	t.Ascend("", func(a table.Area) bool {
		all = append(all, toAPI(a))
		return true
	})
	return all
}

// formatTime formats a time as RFC 3339. It returns "" for 0.
func formatTime(unixNano int64) string {
	if unixNano == 0 {
		return ""
	}
	return time.Unix(0, unixNano).UTC().Format(time.RFC3339Nano)
}

func checkDescription(d string) error {
	if len(d) > api.MaxDescription || !utf8.ValidString(d) {
		return errs.Invalid("description", d, "at most 256 bytes of UTF-8")
	}
	return nil
}

// Get returns an area.
func (s *Service) Get(ctx context.Context, req *api.GetRequest) (*api.Area, error) {
	if err := api.CheckName("name", req.Name); err != nil {
		return nil, err
	}
	t, err := s.Tree(ctx, req.Stale)
	if err != nil {
		return nil, err
	}
	stored, ok := t.Get(req.Name)
	if !ok {
		return nil, table.NotFound("name", req.Name)
	}
	return new(toAPI(stored)), nil
}

// Levels returns an area followed by its ancestors, ending with the root.
func (s *Service) Levels(ctx context.Context, req *api.GetRequest) (*api.Levels, error) {
	if err := api.CheckName("name", req.Name); err != nil {
		return nil, err
	}
	t, err := s.Tree(ctx, req.Stale)
	if err != nil {
		return nil, err
	}
	l := t.Levels(req.Name)
	if l == nil {
		return nil, table.NotFound("name", req.Name)
	}
	return &api.Levels{Levels: l, Revision: t.Revision()}, nil
}

// List returns a page of areas, ordered by name.
func (s *Service) List(ctx context.Context, req *api.ListRequest) (*api.AreaList, error) {
	if req.Parent != "" {
		if err := api.CheckName("parent", req.Parent); err != nil {
			return nil, err
		}
	}

	t, err := s.Tree(ctx, req.Stale)
	if err != nil {
		return nil, err
	}

	out, visible := &api.AreaList{Areas: []api.Area{}, Revision: t.Revision()}, auth.SightOf(ctx, "warehouse", "area")
	add := func(a table.Area) bool {
		if !visible.Shows(a.Name) {
			return true
		}
		if operation.IsPageFull(&req.Page, out.Areas) {
			out.GoOnAt([]byte(a.Name))
			return false
		}
		out.Areas = append(out.Areas, toAPI(a))
		return true
	}

	from := string(req.Cursor())
	if req.Parent == "" {
		t.Ascend(from, add)
		return out, nil
	}
	if _, ok := t.Get(req.Parent); !ok {
		return nil, table.NotFound("parent", req.Parent)
	}
	t.Children(req.Parent, from, add)
	return out, nil
}
