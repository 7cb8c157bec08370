package manifest

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"

	"nekoq/manifest/api"
	"nekoq/services/access/accesstable"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/areas"
)

// draft calls operations on a replica.Draft, as the caller of one request.
type draft struct {
	*replica.Draft
	ctx        context.Context
	deps       *Deps
	operations func() map[string]*operation.Operation // by name

	// A view freezes every index that has changed, so these are kept instead of taking one for each item.
	areas    *areas.Tree
	accounts *accesstable.Directory // as of the last read

	incomplete     string      // why the kind that is being read may lack objects
	trial          *auth.Trial // set while a check tries the change of one item
	onlyAuthorizes bool        // operations return errAuthorized instead of running
}

var errAuthorized = errors.New("the operation is authorized")

// inReadersDraft is inDraft for a request that changes nothing. Such requests leave one draft to the others.
func (s *Service) inReadersDraft(ctx context.Context, fn func(*draft) error) error {
	select {
	case s.readers <- struct{}{}:
		defer func() { <-s.readers }()
	case <-ctx.Done():
		return errs.From(ctx.Err())
	}
	return s.inDraft(ctx, fn)
}

func (s *Service) inDraft(ctx context.Context, fn func(*draft) error) error {
	select {
	case s.drafts <- struct{}{}:
		defer func() { <-s.drafts }()
	case <-ctx.Done():
		return errs.From(ctx.Err())
	}

	ctx, cancel := context.WithCancel(ctx) // operations may reserve something for as long as the draft lasts
	defer cancel()

	ctx = operation.WithBegin(ctx, func(*operation.Operation, []auth.Demand) error { return nil }) // the request has begun
	return replica.WithDraft(ctx, s.deps.Replica, func(ctx context.Context, copied *replica.Draft) error {
		return fn(&draft{Draft: copied, ctx: ctx, deps: &s.deps, operations: s.operations})
	})
}

// peek reads the draft directly, without a check of permissions.
func peek[T any](d *draft, get func(*state.View) T) T {
	view := d.View()
	defer view.Release()
	return get(view)
}

// takeSteps returns the commands that the draft has accepted since they were last taken or discarded.
func (d *draft) takeSteps() []state.Step {
	steps := d.Steps
	d.discardSteps()
	return steps
}

// discardSteps forgets the accepted commands. What they wrote stays in the draft.
func (d *draft) discardSteps() { d.Steps = nil }

// takeLosses returns what the effects of the last operation would destroy.
func (d *draft) takeLosses() []string {
	losses := d.Losses
	d.Losses = nil
	return losses
}

// context makes the rules that name an area cover the areas that the draft has put below it.
func (d *draft) context() context.Context {
	if d.areas == nil {
		d.areas = peek(d, areas.TreeOf)
	}
	caller := auth.FromContext(d.ctx)
	caller.Areas = d.areas
	caller.Trial = d.trial
	return auth.NewContext(d.ctx, caller)
}

// may reports whether the caller has permissions. A denial is not audited.
func (d *draft) may(demands []auth.Demand) bool {
	return auth.AllowsAll(d.deps.Auth) || auth.May(d.context(), d.deps.Auth, demands)
}

func (d *draft) operation(name string) (*operation.Operation, error) {
	if op := d.operations()[name]; op != nil {
		return op, nil
	}
	return nil, errs.New(errs.ServiceOff, "its service is disabled on this node; see the section [services] of the settings")
}

// do runs an operation through the gate, which checks its limits and permissions.
func (d *draft) do(name string, req any) (any, error) {
	op, err := d.operation(name)
	if err != nil {
		return nil, err
	}
	if d.onlyAuthorizes {
		return nil, cmp.Or(d.deps.Gate.Allow(d.context(), op, req), errAuthorized)
	}

	resp, err := d.deps.Gate.Do(d.context(), op, req)
	if strings.HasPrefix(name, "areas.") {
		d.areas = nil
	}
	return resp, err
}

func call[Q, A any](d *draft, c *operation.Call[Q, A], req *Q) (*A, error) {
	resp, err := d.do(c.Name, req)
	typed, _ := resp.(*A)
	return typed, err
}

func run[Q, A any](p *plan, c *operation.Call[Q, A], req *Q) error {
	_, err := p.do(c.Name, req)
	return err
}

const hiddenByPermissions = "left out what you may not read"

// each calls fn for the entries on all pages of a list, which are the first field of its response.
// A list that the caller may not read counts as empty.
func each[Q, A, E any](d *draft, c *operation.Call[Q, A], req *Q, fn func(*E)) error {
	return d.eachEntry(c.Name, req, func(entry any) { fn(entry.(*E)) })
}

func (d *draft) eachEntry(name string, req any, fn func(any)) error {
	for {
		resp, err := d.do(name, req)
		if part, ok := resp.(interface{ IsFiltered() bool }); ok && part.IsFiltered() {
			d.incomplete = hiddenByPermissions
		}
		if errs.Has(err, errs.Forbidden) {
			d.incomplete = hiddenByPermissions
			return nil
		} else if err != nil {
			return err
		}

		page := reflect.ValueOf(resp).Elem()
		for _, entry := range page.Field(0).Seq2() {
			fn(entry.Addr().Interface())
		}
		next := page.FieldByName("NextPageToken")
		if !next.IsValid() || next.IsZero() {
			return nil
		}
		if err := memory.CheckHeap(); err != nil {
			return err
		}
		reflect.ValueOf(req).Elem().FieldByName("Page").Set(reflect.ValueOf(operation.Page{PageToken: next.String()}))
	}
}

// listing holds the objects of one kind that the caller may read, by name.
type listing struct {
	objects    map[string]*object
	incomplete string // why there may be others
}

func (l listing) names() []string { return slices.Sorted(maps.Keys(l.objects)) }

func (d *draft) read(k *kind) (listing, error) {
	objects := map[string]*object{}
	d.incomplete = ""
	d.accounts = peek(d, directoryOf)
	err := k.read(d, func(o object) {
		objects[k.name(o.item)] = &o
		for _, field := range api.StatusFields(k.list, o.item) {
			field.SetZero()
		}
	})
	if errs.Has(err, errs.ServiceOff) {
		return listing{incomplete: "left out, because the service is disabled on this node"}, nil
	}
	return listing{objects, d.incomplete}, err
}
