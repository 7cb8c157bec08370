// Package manifest applies and exports the definitions of all services as one document. It calls their
// ordinary operations on a draft of the state, and commits the resulting commands together. DESIGN.md explains why.
//
// A Service is safe for concurrent use. Only package server imports it.
package manifest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/operation"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// maxDrafts limits the drafts of a node, because each may copy the indexes of all definitions.
const maxDrafts = 2

// Deps holds the dependencies of a Service.
type Deps struct {
	Replica replica.Replica
	Gate    *operation.Gate
	Auth    auth.Authorizer
	Owners  owner.Checker
	Keys    *seal.Keyring
	// Operations returns the operations of all services. It is called once, at the first request.
	Operations func() []*operation.Operation
}

// Service applies and exports manifests.
type Service struct {
	deps       Deps
	operations func() map[string]*operation.Operation
	drafts     chan struct{} // a semaphore
}

// Register declares the tables and appliers.
func Register(reg *state.Registry) { table.Register(reg) }

// New returns a Service.
func New(d Deps) *Service {
	return &Service{deps: d, drafts: make(chan struct{}, maxDrafts), operations: sync.OnceValue(func() map[string]*operation.Operation {
		byName := map[string]*operation.Operation{}
		for _, op := range d.Operations() {
			byName[op.Name] = op
		}
		return byName
	})}
}

// Operations returns the service's operations, bound to their handlers.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{api.Apply.Do(s.apply).BodyUpTo(api.MaxBytes), api.Export.Do(s.export)}
}

func (s *Service) export(ctx context.Context, req *api.ExportManifestRequest) (*api.ExportedManifest, error) {
	out := &api.ExportedManifest{}
	lists := maps.Collect(out.Manifest.Lists())
	for _, name := range req.Lists {
		if _, known := lists[name]; !known {
			return nil, errs.Invalid("lists", name, "one of "+strings.Join(slices.Sorted(maps.Keys(lists)), ", "))
		}
	}

	size := 0
	return out, s.inDraft(ctx, func(d *draft) error {
		for _, k := range kinds {
			if len(req.Lists) > 0 && !slices.Contains(req.Lists, k.list) {
				continue
			}
			found, err := d.read(k)
			if err != nil {
				return err
			}
			if found.incomplete != "" {
				out.Notes = append(out.Notes, k.list+": "+found.incomplete)
			}

			omitted := map[string]int{}
			for _, name := range slices.Sorted(maps.Keys(found.objects)) {
				o := found.objects[name]
				if o.implicit || o.foreign != "" {
					omitted[when(!o.implicit, o.foreign)]++
					continue
				}
				if err := cmp.Or(o.complete(), ctx.Err()); err != nil {
					return err
				}
				if size += len(fielddiff.Text(o.item)); size > api.MaxBytes {
					return operation.ResponseTooLarge(api.MaxBytes, "export fewer lists at a time")
				}
				if o.lacks != "" {
					out.Notes = append(out.Notes, k.list+"/"+name+": left out "+o.lacks)
				}
				lists[k.list].Set(reflect.Append(lists[k.list], reflect.ValueOf(o.item).Elem()))
			}

			delete(omitted, "")
			for _, reason := range slices.Sorted(maps.Keys(omitted)) {
				out.Notes = append(out.Notes, fmt.Sprintf("%s: left out %d %s", k.list, omitted[reason], reason))
			}
		}
		return nil
	})
}
