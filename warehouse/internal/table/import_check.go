package table

import (
	"bytes"
	"fmt"

	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/state"
	"nekoq/warehouse/api"
)

// checkBatch performs the checks of a batch that do not depend on the stored keys.
func checkBatch(r state.Reader, b *api.ImportRequest) error {
	if err := checkPhase(r, b); err != nil {
		return err
	}
	if err := checkBatchFields(b); err != nil {
		return err
	}

	for i := range b.Keys {
		if err := checkImportedKey(r, &b.Keys[i]); err != nil {
			return err
		}
		if err := checkOrder(b, i); err != nil {
			return err
		}
	}
	for _, l := range b.Leases {
		if err := leasetable.CheckImport(r, l.ID); err != nil {
			return err
		}
		if l.TTL == 0 {
			continue
		}
		if err := leasetable.CheckTTL(l.TTL); err != nil {
			return err
		}
	}
	return nil
}

// checkPhase rejects an action that the migration's system or phase does not allow.
func checkPhase(r state.Reader, b *api.ImportRequest) error {
	m, err := migrationtable.Get(r, b.Fence.System)
	if err != nil {
		return err
	}
	if !migrationtable.HasKeys(b.Fence.System) {
		return errs.Invalid("system", b.Fence.System, "etcd or consul")
	}

	allowed := m.Phase == migrationtable.Copying || m.Phase == migrationtable.Frozen
	if b.Action == api.ImportOpen {
		allowed = m.Phase == migrationtable.Opening
	} else if b.Action == api.ImportDiscard && m.Phase == migrationtable.Aborting {
		allowed = true
	}
	if !allowed {
		return errs.New(errs.FailedPrecond, "action: %q is not allowed while the migration is %s", b.Action, m.Phase)
	}
	return nil
}

// checkBatchFields rejects fields that the action would ignore.
func checkBatchFields(b *api.ImportRequest) error {
	switch hasKeys := b.Action == api.ImportLoad || b.Action == api.ImportReplay; {
	case hasKeys && (b.Revision == 0 || b.Revision > api.MaxImportRevision):
		return errs.Invalid("revision", b.Revision, fmt.Sprint("1 to ", uint64(api.MaxImportRevision)))
	case !hasKeys && (b.Revision != 0 || len(b.Keys) > 0):
		return errs.Invalid("action", b.Action, "load or replay for a batch with keys or a revision")
	case b.More && b.Action != api.ImportLoad:
		return errs.Invalid("action", b.Action, "load for a batch with more")
	case len(b.Leases) > 0 && b.Action != api.ImportLeases:
		return errs.Invalid("action", b.Action, "leases for a batch with leases")
	}
	return nil
}

func checkImportedKey(r state.Reader, k *api.ImportedKey) error {
	if err := checkSize(k.Key, k.Value); err != nil {
		return err
	}

	switch {
	case bytes.HasPrefix(k.Key, systemPrefix):
		return invalidKey(k, "the prefix %s belongs to the system", SystemPrefix)
	case k.Deleted:
		return nil
	case k.CreateRevision == 0 || k.CreateRevision > k.ModRevision:
		return invalidKey(k, "its create revision is %d; want 1 to its mod revision, %d", k.CreateRevision, k.ModRevision)
	case k.Version == 0 || k.Version > api.MaxImportRevision:
		return invalidKey(k, "its version is %d; want 1 to %d", k.Version, uint64(api.MaxImportRevision))
	case k.Lease != 0:
		return leasetable.CheckImport(r, k.Lease)
	}
	return nil
}

// checkOrder compares the key i with its predecessor and with the batch's revision.
func checkOrder(b *api.ImportRequest, i int) error {
	k := &b.Keys[i]
	maxRevision := b.Revision
	if b.Action == api.ImportReplay {
		maxRevision++ // the unfinished revision
	}

	switch {
	case k.ModRevision > maxRevision:
		return invalidKey(k, "its mod revision is %d; want at most %d", k.ModRevision, maxRevision)
	case i == 0:
	case b.Action == api.ImportLoad && bytes.Compare(b.Keys[i-1].Key, k.Key) >= 0:
		return invalidKey(k, "the keys are not in ascending order")
	case b.Action == api.ImportReplay && b.Keys[i-1].ModRevision > k.ModRevision:
		return invalidKey(k, "the changes are not in revision order")
	}
	return nil
}

func invalidKey(k *api.ImportedKey, format string, args ...any) error {
	return errs.New(errs.InvalidArgument, "keys: %.200q cannot be imported: %s", k.Key, fmt.Sprintf(format, args...)).
		With(errs.Detail{Field: "keys"})
}
