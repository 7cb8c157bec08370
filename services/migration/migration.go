// Package migration keeps the records of migrations from other systems. The services import the data
// themselves, and `nekoq migrate` drives both.
package migration

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"time"

	"nekoq/services/errs"
	"nekoq/services/migration/api"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// maxPageBytes ends a page of objects early.
const maxPageBytes = 1 << 20

// Service implements the operations on one node. It is safe for concurrent use.
type Service struct{ replica replica.Replica }

// New returns a service that stores its records through r.
func New(r replica.Replica) *Service { return &Service{r} }

// Operations binds the declared operations to their handlers.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{
		api.List.Do(s.list), api.Begin.Do(s.begin), api.Update.Do(s.update), api.Delete.Do(s.delete), api.Objects.Do(s.objects),
	}
}

func (s *Service) list(ctx context.Context, _ *operation.Empty) (*api.Migrations, error) {
	all, err := s.read(ctx, replica.Linearizable)
	return &api.Migrations{Migrations: all}, err
}

func (s *Service) read(ctx context.Context, c replica.Consistency) ([]api.Migration, error) {
	view, _, err := s.replica.View(ctx, c)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	all := []api.Migration{}
	for _, system := range api.Systems {
		m, err := migrationtable.Get(view, system)
		if err != nil {
			return nil, err
		}
		if m.Phase != "" {
			all = append(all, *toAPI(system, &m))
		}
	}
	return all, nil
}

func (s *Service) begin(ctx context.Context, r *api.BeginRequest) (*api.Migration, error) {
	if err := checkSystem(r.System); err != nil {
		return nil, err
	}
	if r.Source == "" {
		return nil, errs.Invalid("source", r.Source, "the identity of the source")
	}

	m, _, err := replica.SubmitFor[migrationtable.Record](ctx, s.replica, migrationtable.KindBegin, (*migrationtable.Begin)(r))
	if err != nil {
		return nil, err
	}
	return toAPI(r.System, &m), nil
}

func (s *Service) update(ctx context.Context, r *api.UpdateRequest) (*operation.Empty, error) {
	update := migrationtable.Update{Fence: migrationtable.Fence(r.Fence), Phase: r.Phase}
	for _, o := range r.Objects {
		if o.Type == "" || strings.ContainsRune(o.Type, 0) {
			return nil, errs.Invalid("objects.type", o.Type, "a name without zero bytes")
		}
		update.Objects = append(update.Objects, migrationtable.Object(o))
	}

	_, err := replica.Submit(ctx, s.replica, migrationtable.KindUpdate, record.Encode(&update))
	return &operation.Empty{}, err
}

func (s *Service) delete(ctx context.Context, r *api.DeleteRequest) (*operation.Empty, error) {
	if err := checkSystem(r.System); err != nil {
		return nil, err
	}
	_, err := replica.Submit(ctx, s.replica, migrationtable.KindDelete, record.Encode((*migrationtable.Delete)(r)))
	return &operation.Empty{}, err
}

func (s *Service) objects(ctx context.Context, r *api.ObjectsRequest) (*api.MigrationObjects, error) {
	if err := checkSystem(r.System); err != nil {
		return nil, err
	}
	view, _, err := s.replica.View(ctx, replica.Linearizable)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	page, size := &api.MigrationObjects{Objects: []api.MigrationObject{}}, 0
	migrationtable.ScanObjects(view, r.System, r.Cursor(), func(o migrationtable.Object, cursor []byte) bool {
		if r.IsFull(len(page.Objects)) || size > maxPageBytes {
			page.GoOnAt(bytes.Clone(cursor))
			return false
		}
		o.Data = bytes.Clone(o.Data)
		page.Objects = append(page.Objects, api.MigrationObject(o))
		size += len(cursor) + len(o.Data)
		return true
	})
	return page, nil
}

func checkSystem(system string) error {
	if !slices.Contains(api.Systems, system) {
		return errs.Invalid("system", system, "one of "+strings.Join(api.Systems, ", "))
	}
	return nil
}

func toAPI(system string, m *migrationtable.Record) *api.Migration {
	return &api.Migration{
		System: system, Source: m.Source, Address: m.Address, Phase: m.Phase, Token: m.Token, Position: m.Position,
		Started: time.Unix(0, m.Started).UTC(), Updated: time.Unix(0, m.Updated).UTC(),
	}
}
