package format3

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	bolt "go.etcd.io/bbolt"

	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// table describes how to convert one table.
type table struct {
	name    string
	newName string // empty if unchanged
	keySize int    // 0 if it varies
	// convert returns the new value of a row. If it is nil, the table is dropped.
	convert func(value []byte) ([]byte, error)
	// renamed maps old keys to new keys, for the keys that change.
	renamed map[string]string
}

// listTables returns all tables of format 3, in the order in which they are converted.
func listTables(kv *kvConverter, auth *accounts) []table {
	return []table{
		// Sessions are dropped: they hold only responses for retries by clients that must be upgraded anyway.
		{name: "sessions"},
		{name: "system", convert: convertClusterVersion},

		{name: "peer.cluster", convert: keep},
		{name: "peer.members", convert: convertMember},
		{name: "peer.removed", convert: versionedVarints(1)},

		{name: "lease_leases", keySize: 8, convert: convertLease},
		{name: "lease_attached", convert: keepSized(0)},
		{name: "lease_clock", convert: convertLeaseClock},

		{name: "numgen_generators", convert: fromJSON[generator]},
		{name: "numgen_counters", keySize: 4, convert: keepVarints(3)},
		{name: "numgen_workers", keySize: 2, convert: fromJSON[worker]},
		{name: "numgen_holders", convert: keepSized(8)},
		{name: "numgen_free_blocks", keySize: 12, convert: keepSized(8)},
		{name: "numgen_segment_holders", convert: convertSegmentHolder},
		{name: "numgen_meta", convert: keepVarints(2)},

		{name: "warehouse_kv", convert: convertRecord},
		{name: "warehouse_hist", convert: keepHistoryIndexRow},
		{name: "warehouse_log", keySize: 12, convert: kv.convertChange},
		{name: "warehouse_meta", convert: kv.convertMeta}, // must follow warehouse_log
		{name: "warehouse_quota", convert: versionedVarints(8)},

		{name: "areas", convert: fromJSON[area]},
		{name: "area_children", convert: keepSized(0)},
		{name: "area_meta", convert: convertAreaMeta},

		{name: "conf_items", convert: fromJSON[item]},
		{name: "conf_contents", convert: keep},
		{name: "conf_history", keySize: 16, convert: fromJSON[release]},
		{name: "conf_schedule", keySize: 16, convert: keep},
		{name: "conf_groups", convert: fromJSON[group]},
		{name: "conf_scopes", convert: fromJSON[scope]},
		{name: "conf_meta", convert: fromJSON[configCounters]},
		{name: "conf_listeners", convert: fromJSON[listenerReport]},

		{name: "etcd_users", newName: "auth_users", convert: auth.convertUser, renamed: auth.users},
		{name: "etcd_roles", newName: "auth_roles", convert: auth.convertRole, renamed: auth.roles},
		{name: "etcd_meta", newName: "auth_meta", convert: auth.convertMeta},
		{name: "etcd_members", convert: fromJSON[etcdMember]},
		{name: "etcd_announced", keySize: 8, convert: fromJSON[announcedMember]},
	}
}

// convertTables passes every row of src to put, in its new form.
func convertTables(ctx context.Context, src *source, put state.PutRow, log *slog.Logger) error {
	auth := newAccounts(src)
	tables := listTables(&kvConverter{}, auth)

	err := src.tx.ForEach(func(name []byte, _ *bolt.Bucket) error {
		if string(name) == metaBucket || slices.ContainsFunc(tables, func(t table) bool { return t.name == string(name) }) {
			return nil
		}
		return errs.New(errs.Corrupt, "%s contains the table %.64q, which is not part of format 3; start the binary that wrote it, or %s",
			src.path, name, restoreAdvice)
	})
	if err != nil {
		return err
	}

	for _, t := range tables {
		if t.convert == nil {
			continue
		}
		err := src.eachRow(t.name, func(key, value []byte) error {
			if err := ctx.Err(); err != nil {
				return errs.From(err)
			}
			return t.putRow(put, key, value)
		})
		if err != nil {
			return err
		}
	}

	auth.logChanges(log)
	return nil
}

func (t *table) putRow(put state.PutRow, key, value []byte) error {
	if t.keySize != 0 && len(key) != t.keySize {
		return fmt.Errorf("its key has %d bytes, not %d", len(key), t.keySize)
	}
	value, err := t.convert(value)
	if err != nil {
		return err
	}

	if name, ok := t.renamed[string(key)]; ok {
		key = []byte(name)
	}
	return put(cmp.Or(t.newName, t.name), key, value)
}

// Conversions that several tables share.

func keep(value []byte) ([]byte, error) { return value, nil }

// keepSized returns a conversion that only checks that a value has size bytes.
func keepSized(size int) func([]byte) ([]byte, error) {
	return func(value []byte) ([]byte, error) {
		if len(value) != size {
			return nil, fmt.Errorf("it has %d bytes, not %d", len(value), size)
		}
		return value, nil
	}
}

// keepVarints returns a conversion that only checks that a value consists of n varints.
func keepVarints(n int) func([]byte) ([]byte, error) {
	return func(value []byte) ([]byte, error) {
		r := record.NewReader(value)
		skipVarints(&r, n)
		return value, r.Err("its value")
	}
}

// versionedVarints returns a conversion that drops the version byte in front of n varints.
func versionedVarints(n int) func([]byte) ([]byte, error) {
	return func(value []byte) ([]byte, error) {
		rest, err := cutVersion(value, 1)
		if err != nil {
			return nil, err
		}
		return keepVarints(n)(rest)
	}
}

func cutVersion(value []byte, version byte) ([]byte, error) {
	if len(value) == 0 || value[0] != version {
		return nil, fmt.Errorf("it does not start with row version %d", version)
	}
	return value[1:], nil
}

func skipVarints(r *record.Reader, n int) {
	for range n {
		r.Uint()
	}
}

// fromJSON converts a row from JSON to the binary encoding. T describes the old encoding with its JSON
// tags, and the new encoding with its Fields method.
func fromJSON[T any, P record.Pointer[T]](value []byte) ([]byte, error) {
	var row T
	if err := decodeJSON(value, &row); err != nil {
		return nil, err
	}
	return record.Encode(P(&row)), nil
}

// decodeJSON decodes value strictly. It rejects unknown fields and trailing data, which the migration would lose.
func decodeJSON(value []byte, to any) error {
	d := json.NewDecoder(bytes.NewReader(value))
	d.DisallowUnknownFields()
	if err := d.Decode(to); err != nil {
		return err
	}
	if len(bytes.TrimSpace(value[d.InputOffset():])) > 0 {
		return errors.New("unexpected data after its JSON")
	}
	return nil
}
