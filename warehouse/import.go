package warehouse

import (
	"context"

	"nekoq/services/lease/leasetable"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

func (s *Service) importOperations() []*operation.Operation {
	return []*operation.Operation{
		api.Import.Do(s.importBatch), api.GetImport.Do(s.importStatus), api.ListImportedLeases.Do(s.importedLeases),
	}
}

// importBatch checks the limits that are settings. The applier checks the rest.
func (s *Service) importBatch(ctx context.Context, req *api.ImportRequest) (*api.ImportResult, error) {
	for i := range req.Keys {
		if k := &req.Keys[i]; !k.Deleted {
			if err := s.checkPut(&api.PutOp{Key: k.Key, Value: k.Value}); err != nil {
				return nil, err
			}
		}
	}

	res, _, err := replica.SubmitFor[table.ImportResult](ctx, s.replica, table.KindImport, req)
	return toPointer(api.ImportResult(res), err)
}

func (s *Service) importStatus(ctx context.Context, _ *operation.Empty) (*api.ImportStatus, error) {
	v, err := s.view(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	imported, err := table.ReadImport(v)
	if err != nil {
		return nil, err
	}

	cfg := s.cfg.Load()
	out := &api.ImportStatus{
		Active: imported.Active(), Revision: imported.Position(v.meta), Keys: table.ClientKeys(v, v.meta),
		MaxKeyBytes: cfg.MaxKeyBytes, MaxValueBytes: min(cfg.MaxValueBytes, api.MaxImportValue), LimitBytes: v.meta.StoreLimit(),
	}
	if out.Active {
		out.MinRevision = imported.Highest
	}
	return out, nil
}

func (s *Service) importedLeases(ctx context.Context, req *api.ImportedLeasesRequest) (*api.ImportedLeases, error) {
	v, err := s.view(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}
	defer v.Release()

	open := migrationtable.CheckKeysWritable(v.View) == nil
	out := &api.ImportedLeases{Leases: []api.ImportedLease{}}
	leasetable.List(v, req.From, func(l leasetable.Lease) bool {
		out.More = len(out.Leases) == api.MaxImportBatch
		if !out.More && (l.Paused() || (open && l.Owner == leasetable.OwnerNone)) {
			out.Leases = append(out.Leases, api.ImportedLease{ID: l.ID, TTL: l.TTL})
		}
		return !out.More
	})
	return out, nil
}

// CheckWritable returns an error while a migration rejects writes to keys, locks and leases. Appliers
// check that themselves, so it is for writes that may be answered without a command.
func (s *Service) CheckWritable(ctx context.Context) error {
	check := func(c replica.Consistency) error {
		return replica.WithView(ctx, s.replica, c, func(v *state.View) error { return migrationtable.CheckKeysWritable(v) })
	}

	if check(replica.Stale) == nil {
		return nil
	}
	return check(replica.Linearizable) // this node may not know yet that the migration is open
}
