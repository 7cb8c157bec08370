// Package form defines the JSON forms of keys, spans, transactions and their responses, which the REST
// API and the CLI share.
//
// It converts between these forms and the types of package api, and checks which fields may be combined.
// It has no state, and leaves the semantics to warehouse.Service.
package form

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/warehouse/api"
)

// Span selects keys by exactly one of Key, Prefix, All, or Start with an optional End.
type Span struct {
	Key    string `json:"key,omitempty" maxBytes:"8192" doc:"Select a single key."`
	Prefix string `json:"prefix,omitempty" maxBytes:"8192" doc:"Select the keys with this prefix."`
	Start  string `json:"start,omitempty" maxBytes:"8192" doc:"First key of the range (inclusive)."`
	End    string `json:"end,omitempty" maxBytes:"8192" doc:"End of the range (exclusive). Requires start."`
	All    bool   `json:"all,omitempty" doc:"Select all keys."`
}

// Span validates s and converts it to an api.Span. field is its name in errors.
func (s *Span) Span(field string) (api.Span, error) {
	given := 0
	for _, v := range []string{s.Key, s.Prefix, s.Start} {
		if v != "" {
			given++
		}
	}
	if s.All {
		given++
	}
	if given != 1 || (s.End != "" && s.Start == "") {
		return api.Span{}, errs.Invalid(field, s.Key, "exactly one of key, prefix and start (with an optional end), which is not empty, or all for all keys")
	}
	switch {
	case s.All:
		return api.FromKey([]byte{0}), nil
	case s.Key != "":
		return api.One([]byte(s.Key)), nil
	case s.Prefix != "":
		return api.Prefix([]byte(s.Prefix)), nil
	case s.End == "":
		return api.FromKey([]byte(s.Start)), nil
	}
	return api.Span{Key: []byte(s.Start), End: []byte(s.End)}, nil
}

// Condition is one condition of a transaction.
type Condition struct {
	Span
	Target string  `json:"target" enum:"version,create_revision,mod_revision,value,lease" doc:"Attribute to compare. All numeric attributes of a missing key are 0."`
	Is     string  `json:"is,omitempty" enum:"equal,not_equal,greater,less" default:"equal" doc:"Comparison operator."`
	Number int64   `json:"number,omitempty" doc:"Number to compare with, for all targets except value and lease."`
	Lease  string  `json:"lease,omitempty" maxBytes:"64" doc:"Lease ID to compare with, for the lease target. 0 means no lease."`
	Value  []byte  `json:"value,omitempty" maxBytes:"33554432" setting:"warehouse.max_value_bytes" doc:"Value to compare with, in base64, for the value target."`
	Text   *string `json:"text,omitempty" maxBytes:"33554432" setting:"warehouse.max_value_bytes" doc:"Value to compare with, as UTF-8 text, for the value target."`
}

// Operation is one operation of a transaction. Exactly one field must be set.
type Operation struct {
	Put    *PutOperation    `json:"put,omitempty" doc:"Write a key."`
	Delete *DeleteOperation `json:"delete,omitempty" doc:"Delete keys."`
	Range  *RangeOperation  `json:"range,omitempty" doc:"Read keys."`
	Txn    *Txn             `json:"txn,omitempty" maxDepth:"64" doc:"A nested transaction."`
}

// PutOperation writes a key.
type PutOperation struct {
	Key         string  `json:"key" maxBytes:"8192" setting:"warehouse.max_key_bytes" doc:"Key to write."`
	Value       []byte  `json:"value,omitempty" maxBytes:"33554432" setting:"warehouse.max_value_bytes" doc:"Value in base64."`
	Text        *string `json:"text,omitempty" maxBytes:"33554432" setting:"warehouse.max_value_bytes" doc:"Value as UTF-8 text, as an alternative to value."`
	TTL         string  `json:"ttl,omitempty" maxBytes:"64" doc:"Delete the key after this time, such as 30s. Cannot be combined with lease."`
	Lease       string  `json:"lease,omitempty" maxBytes:"64" doc:"ID of the lease to attach the key to."`
	Prev        bool    `json:"prev,omitempty" doc:"Return the previous version of the key."`
	IgnoreValue bool    `json:"ignore_value,omitempty" doc:"Keep the current value. The key must exist."`
	IgnoreLease bool    `json:"ignore_lease,omitempty" doc:"Keep the current lease. The key must exist."`
}

// DeleteOperation deletes keys.
type DeleteOperation struct {
	Span
	Prev bool `json:"prev,omitempty" doc:"Return the deleted keys."`
}

// RangeOperation reads keys.
type RangeOperation struct {
	Span
	Limit     int64  `json:"limit,omitempty" minimum:"0" doc:"Maximum number of keys to return. 0 returns all."`
	Revision  uint64 `json:"revision,omitempty" doc:"Read at this revision."`
	SortBy    string `json:"sort_by,omitempty" enum:"key,version,create_revision,mod_revision,value" doc:"Attribute to sort the keys by."`
	Order     string `json:"order,omitempty" enum:"ascending,descending" doc:"Sort order."`
	KeysOnly  bool   `json:"keys_only,omitempty" doc:"Omit the values."`
	CountOnly bool   `json:"count_only,omitempty" doc:"Return only the number of keys."`
}

// Held is a fencing condition: a lock, election or key must still be held with the token Number.
type Held struct {
	Lock     string `json:"lock,omitempty" maxBytes:"512" doc:"Name of a lock."`
	Election string `json:"election,omitempty" maxBytes:"512" doc:"Name of an election."`
	Key      string `json:"key,omitempty" maxBytes:"8192" setting:"warehouse.max_key_bytes" doc:"Key whose create revision is the fencing token."`
	Number   uint64 `json:"token" minimum:"1" doc:"Fencing token returned by the lock or election."`
}

// Txn is a transaction.
type Txn struct {
	If      []Condition `json:"if,omitempty" maxCount:"10000" setting:"warehouse.max_txn_ops" doc:"Conditions. If all are true, the operations in then run; otherwise those in else run."`
	Then    []Operation `json:"then,omitempty" maxCount:"10000" setting:"warehouse.max_txn_ops" doc:"Operations to run if all conditions are true."`
	Else    []Operation `json:"else,omitempty" maxCount:"10000" setting:"warehouse.max_txn_ops" doc:"Operations to run if a condition is false."`
	Holding []Held      `json:"if_holding,omitempty" maxCount:"10000" doc:"Reject the transaction with stale_token unless these fencing tokens are still current."`
}

var (
	targets = map[string]api.CompareTarget{
		"version": api.CompareVersion, "create_revision": api.CompareCreate, "mod_revision": api.CompareMod,
		"value": api.CompareValue, "lease": api.CompareLease,
	}
	operators = map[string]api.CompareResult{
		"":          api.Equal,
		"equal":     api.Equal,
		"not_equal": api.NotEqual,
		"greater":   api.Greater,
		"less":      api.Less,
	}
	sortTargets = map[string]api.SortTarget{
		"": api.SortByKey, "key": api.SortByKey, "version": api.SortByVersion, "create_revision": api.SortByCreate,
		"mod_revision": api.SortByMod, "value": api.SortByValue,
	}
	orders = map[string]api.SortOrder{"": api.Unsorted, "ascending": api.Ascending, "descending": api.Descending}
)

// parseEnum looks up name in values. Its error lists the valid names.
func parseEnum[T any](field, name string, values map[string]T) (T, error) {
	v, ok := values[name]
	if !ok {
		list := slices.Sorted(maps.Keys(values))
		if list[0] == "" {
			list = list[1:]
		}
		return v, errs.Invalid(field, name, "one of "+strings.Join(list, ", "))
	}
	return v, nil
}

func valueOrText(field string, v []byte, text *string) ([]byte, error) {
	if text == nil {
		return v, nil
	}
	if len(v) > 0 {
		return nil, errs.Invalid(field+".text", *text, "either value or text, not both")
	}
	return []byte(*text), nil
}

// Lease parses a lease ID. It returns 0 for "".
func Lease(field, v string) (uint64, error) {
	if v == "" {
		return 0, nil
	}
	id, err := strconv.ParseUint(v, 10, 64)
	if err != nil {
		return 0, errs.Invalid(field, v, "a numeric lease ID")
	}
	return id, nil
}

// Txn validates t and converts it to an api.Txn. Errors identify the invalid field by its path.
func (t *Txn) Txn() (*api.Txn, error) { return t.toAPI("") }

func (t *Txn) toAPI(path string) (*api.Txn, error) {
	out := &api.Txn{}
	for i := range t.If {
		c, err := t.If[i].toAPI(path + "if[" + strconv.Itoa(i) + "]")
		if err != nil {
			return nil, err
		}
		out.If = append(out.If, c)
	}

	for i := range t.Holding {
		tok, err := t.Holding[i].Token(path + "if_holding[" + strconv.Itoa(i) + "]")
		if err != nil {
			return nil, err
		}
		out.Holding = append(out.Holding, tok)
	}

	var err error
	if out.Then, err = operationsToAPI(path+"then", t.Then); err != nil {
		return nil, err
	}
	out.Else, err = operationsToAPI(path+"else", t.Else)
	return out, err
}

// Token validates h and converts it to an api.Token. field is its name in errors.
func (h *Held) Token(field string) (api.Token, error) {
	t := api.Token{Token: h.Number}
	given := 0
	for kind, name := range map[api.TokenKind]string{api.TokenLock: h.Lock, api.TokenElection: h.Election, api.TokenKey: h.Key} {
		if name != "" {
			given++
			t.Kind, t.Name = kind, name
		}
	}
	switch {
	case given != 1:
		return t, errs.Invalid(field, strconv.Itoa(given)+" of them", "exactly one of lock, election and key, with its fencing token")
	case t.Token == 0:
		return t, errs.Invalid("token", 0, "the fencing token of the lock or election (1 or greater)")
	}
	return t, nil
}

func (c *Condition) toAPI(field string) (out api.Compare, err error) {
	if out.Span, err = c.Span.Span(field); err != nil {
		return out, err
	}
	if out.Target, err = parseEnum(field+".target", c.Target, targets); err != nil {
		return out, err
	}
	if out.Result, err = parseEnum(field+".is", c.Is, operators); err != nil {
		return out, err
	}
	out.Number = c.Number
	if out.Value, err = valueOrText(field, c.Value, c.Text); err != nil || c.Target != "lease" {
		return out, err
	}
	id, err := Lease(field+".lease", c.Lease)
	out.Number = int64(id)
	return out, err
}

func operationsToAPI(field string, ops []Operation) ([]api.Op, error) {
	var out []api.Op
	for i := range ops {
		o, err := ops[i].toAPI(field + "[" + strconv.Itoa(i) + "]")
		if err != nil {
			return nil, err
		}
		out = append(out, o)
	}
	return out, nil
}

func (o *Operation) toAPI(field string) (out api.Op, err error) {
	given := 0
	if o.Put != nil {
		given++
		out.Put, err = o.Put.toAPI(field + ".put")
	}
	if o.Delete != nil && err == nil {
		given++
		out.Delete = &api.DeleteOp{Prev: o.Delete.Prev}
		out.Delete.Span, err = o.Delete.Span.Span(field + ".delete")
	}
	if o.Range != nil && err == nil {
		given++
		out.Range, err = o.Range.toAPI(field + ".range")
	}
	if o.Txn != nil && err == nil {
		given++
		out.Txn, err = o.Txn.toAPI(field + ".txn.")
	}

	if err == nil && given != 1 {
		err = errs.Invalid(field, strconv.Itoa(given)+" of them", "exactly one of put, delete, range and txn")
	}
	return out, err
}

func (r *RangeOperation) toAPI(field string) (*api.RangeRequest, error) {
	out := &api.RangeRequest{Limit: r.Limit, Revision: r.Revision, KeysOnly: r.KeysOnly, CountOnly: r.CountOnly}
	var err error
	if out.Span, err = r.Span.Span(field); err != nil {
		return nil, err
	}
	if r.Limit < 0 {
		return nil, errs.Invalid(field+".limit", r.Limit, "0 (all) or more")
	}
	if out.SortBy, err = parseEnum(field+".sort_by", r.SortBy, sortTargets); err != nil {
		return nil, err
	}
	out.Order, err = parseEnum(field+".order", r.Order, orders)
	return out, err
}

func (p *PutOperation) toAPI(field string) (*api.PutOp, error) {
	out := &api.PutOp{Key: []byte(p.Key), Prev: p.Prev, IgnoreValue: p.IgnoreValue, IgnoreLease: p.IgnoreLease}
	var err error
	if out.Value, err = valueOrText(field, p.Value, p.Text); err != nil {
		return nil, err
	}
	if out.Lease, err = Lease(field+".lease", p.Lease); err != nil {
		return nil, err
	}
	if p.TTL != "" {
		d, err := operation.ParseDuration(p.TTL)
		if err != nil || d < time.Second {
			return nil, errs.Invalid(field+".ttl", p.TTL, "a duration from 1s to 9000000000s, such as 30s")
		}
		out.TTL = uint64(d.Milliseconds())
	}
	return out, nil
}
