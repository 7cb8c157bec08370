package form

import (
	"strconv"
	"time"
	"unicode/utf8"

	"nekoq/warehouse/api"
)

// Key is the JSON form of a key in a response.
type Key struct {
	Key            string    `json:"key" doc:"Name of the key."`
	KeyBytes       []byte    `json:"key_base64,omitempty" doc:"Key in base64, if it is not valid UTF-8."`
	Deleted        bool      `json:"deleted,omitempty" hidden:"true"` // exists so that Key converts to KeyVersion
	Value          []byte    `json:"value" doc:"Value in base64."`
	CreateRevision uint64    `json:"create_revision" doc:"Revision at which the key was created."`
	ModRevision    uint64    `json:"mod_revision" doc:"Revision at which the key was last changed."`
	Version        uint64    `json:"version" doc:"Number of puts since the key was created, starting at 1."`
	Lease          string    `json:"lease,omitempty" doc:"ID of the lease that the key is attached to, if any."`
	Created        time.Time `json:"created" doc:"Time at which the key was created."`
	Modified       time.Time `json:"modified" doc:"Time at which this version was written."`
	Actor          string    `json:"actor" doc:"Author of this version, as listener:principal."`
	StoreRevision  uint64    `json:"store_revision" doc:"Global store revision, shared by all services."`
}

// KeyOf converts kv to its JSON form. It returns nil if kv is nil.
func KeyOf(kv *api.KV) *Key {
	if kv == nil {
		return nil
	}
	k := &Key{
		Key: string(kv.Key), Deleted: kv.Deleted, Value: kv.Value,
		CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision, Version: kv.Version,
		Lease: LeaseText(kv.Lease), Created: time.Unix(0, kv.Created).UTC(),
		Modified: time.Unix(0, kv.Modified).UTC(), Actor: kv.Actor, StoreRevision: kv.StoreRevision,
	}
	if !utf8.Valid(kv.Key) {
		k.KeyBytes = kv.Key
	}
	if k.Value == nil {
		k.Value = []byte{}
	}
	return k
}

// KeyVersion is a key at one of its revisions, in a list, a history or an event. A deletion
// has no value, no create revision and no version.
type KeyVersion struct {
	Key            string    `json:"key" doc:"Name of the key."`
	KeyBytes       []byte    `json:"key_base64,omitempty" doc:"Key in base64, if it is not valid UTF-8."`
	Deleted        bool      `json:"deleted,omitempty" doc:"Whether this version is a deletion."`
	Value          []byte    `json:"value,omitzero" doc:"Value in base64. Omitted with keys_only or values=false."`
	CreateRevision uint64    `json:"create_revision,omitempty" doc:"Revision at which the key was created."`
	ModRevision    uint64    `json:"mod_revision" doc:"Revision at which the key was last changed."`
	Version        uint64    `json:"version,omitempty" doc:"Number of puts since the key was created, starting at 1."`
	Lease          string    `json:"lease,omitempty" doc:"ID of the lease that the key is attached to, if any."`
	Created        time.Time `json:"created,omitzero" doc:"Time at which the key was created."`
	Modified       time.Time `json:"modified" doc:"Time at which this version was written."`
	Actor          string    `json:"actor" doc:"Author of this version, as listener:principal."`
	StoreRevision  uint64    `json:"store_revision" doc:"Global store revision, shared by all services."`
}

// VersionOf converts kv to a KeyVersion, with or without its value.
func VersionOf(kv *api.KV, withValue bool) KeyVersion {
	k := KeyVersion(*KeyOf(kv))
	if kv.Deleted || !withValue {
		k.Value = nil
	}
	return k
}

// VersionsOf applies VersionOf to each element.
func VersionsOf(kvs []api.KV, withValue bool) []KeyVersion {
	out := make([]KeyVersion, len(kvs))
	for i := range kvs {
		out[i] = VersionOf(&kvs[i], withValue)
	}
	return out
}

// LeaseText formats a lease ID. It returns "" for 0.
func LeaseText(id uint64) string {
	if id == 0 {
		return ""
	}
	return strconv.FormatUint(id, 10)
}

// KeysOf applies KeyOf to each element.
func KeysOf(kvs []api.KV) []Key {
	out := make([]Key, 0, len(kvs))
	for i := range kvs {
		out = append(out, *KeyOf(&kvs[i]))
	}
	return out
}

// OperationResult is the result of one Operation. Only the field of the same name is set.
type OperationResult struct {
	Put    *PutAnswer    `json:"put,omitempty" doc:"Result of a put."`
	Delete *DeleteAnswer `json:"delete,omitempty" doc:"Result of a delete."`
	Range  *RangeAnswer  `json:"range,omitempty" doc:"Result of a range read."`
	Txn    *Result       `json:"txn,omitempty" doc:"Result of a nested transaction."`
}

// PutAnswer is the result of a put.
type PutAnswer struct {
	Revision       uint64 `json:"revision" doc:"Revision of the write."`
	CreateRevision uint64 `json:"create_revision" doc:"Revision at which the key was created."`
	Version        uint64 `json:"version" doc:"Number of puts since the key was created, starting at 1."`
	Lease          string `json:"lease,omitempty" doc:"ID of the lease that the key is attached to, if any."`
	Prev           *Key   `json:"prev,omitempty" doc:"Previous version of the key, if requested."`
}

// DeleteAnswer is the result of a delete.
type DeleteAnswer struct {
	Deleted uint64 `json:"deleted" doc:"Number of keys deleted."`
	Prev    []Key  `json:"prev,omitzero" doc:"Deleted keys, if requested."`
}

// RangeAnswer is the result of a range read.
type RangeAnswer struct {
	Items []Key  `json:"items" doc:"Matching keys."`
	Count uint64 `json:"count" doc:"Number of keys in the range, regardless of the limit."`
	More  bool   `json:"more" doc:"Whether the limit omitted further keys."`
}

// Result is the response to a transaction.
type Result struct {
	Succeeded     bool              `json:"succeeded" doc:"Whether all conditions were true."`
	Revision      uint64            `json:"revision" doc:"Revision of the key-value store. If the transaction changed a key, this is the revision of that change."`
	StoreRevision uint64            `json:"store_revision" doc:"Global store revision, shared by all services."`
	Results       []OperationResult `json:"results" doc:"Result of each operation that ran, in order."`
}

// ResultOf converts a transaction's result to its JSON form.
func ResultOf(t *api.TxnResult) *Result {
	out := &Result{Succeeded: t.Succeeded, Revision: t.Revision, StoreRevision: t.StoreRevision, Results: make([]OperationResult, len(t.Ops))}
	for i := range t.Ops {
		o, r := &t.Ops[i], &out.Results[i]
		switch {
		case o.Put != nil:
			r.Put = &PutAnswer{
				Revision: o.Put.Revision, CreateRevision: o.Put.CreateRevision,
				Version: o.Put.Version, Lease: LeaseText(o.Put.Lease), Prev: KeyOf(o.Put.Prev),
			}
		case o.Delete != nil:
			r.Delete = &DeleteAnswer{Deleted: o.Delete.Deleted, Prev: KeysOf(o.Delete.Prev)}
		case o.Range != nil:
			r.Range = &RangeAnswer{Items: KeysOf(o.Range.Items), Count: o.Range.Count, More: o.Range.More}
		case o.Txn != nil:
			r.Txn = ResultOf(o.Txn)
		}
	}
	return out
}
