package leasetable

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Kinds of commands.
const (
	KindStep            command.Kind = 0x0200
	KindExpire          command.Kind = 0x0201
	KindGrant           command.Kind = 0x0202
	KindRenew           command.Kind = 0x0203
	KindRevoke          command.Kind = 0x0204
	KindRevokeUnchanged command.Kind = 0x0205
)

// End notifies an owner that a lease has ended.
type End struct {
	Lease   uint64
	Expired bool  // false if the lease was revoked
	Time    int64 // the command's time, in Unix nanoseconds
	Actor   string
	Keys    [][]byte // this owner's attached keys, sorted; they must not be modified
}

// Hook deletes an owner's keys for the leases that ended in one command, in the order of ends. Every End
// has at least one key, and the keys are already detached. A Hook cannot reject the command: an error
// stops the node. A lease with very many keys ends over several commands, each of which passes some of
// the keys.
type Hook func(tx *state.Tx, ends []End) error

// Weight returns about how many bytes a Hook writes for a key.
type Weight func(r state.Reader, key []byte) int

// Ended is the event of watch.TopicLease. The event's key is the lease ID in 8 big-endian bytes.
type Ended struct {
	Lease   uint64
	Expired bool
}

// Owners holds the hooks of the services that attach keys to leases. It is filled while the registry is
// set up, and is read-only afterwards.
type Owners struct {
	hooks   map[Owner]Hook
	weights map[Owner]Weight
	order   []Owner // the owners that have a hook, in ascending order
}

// Register declares the tables and appliers. Services must add their hooks to the result before the machine opens.
func Register(reg *state.Registry) *Owners {
	o := &Owners{hooks: make(map[Owner]Hook), weights: make(map[Owner]Weight)}
	reg.Table(TableLeases, "lease_leases")
	reg.Table(TableAttached, "lease_attached")
	reg.Table(TableClock, "lease_clock")
	reg.AddIndex(IndexDeadlines, []state.TableID{TableLeases}, newDeadlines)
	reg.Handle(KindStep, "lease_step", 1, applyStep)
	reg.Handle(KindExpire, "lease_expire", 1, o.applyExpire)
	reg.Handle(KindGrant, "lease_grant", 1, applyGrant)
	reg.Handle(KindRenew, "lease_renew", 1, o.applyRenew)
	reg.Handle(KindRevoke, "lease_revoke", 1, o.applyRevoke)
	reg.Handle(KindRevokeUnchanged, "lease_revoke_unchanged", clusterversion.RevokeUnchanged, o.applyRevokeUnchanged)
	reg.Unaudited("leases are short-lived, and the deletion of their keys is audited",
		KindStep, KindExpire, KindGrant, KindRenew, KindRevoke, KindRevokeUnchanged)
	reg.Periodic(KindStep, KindRenew)
	reg.Essential(KindStep, KindExpire, KindRenew, KindRevoke, KindRevokeUnchanged) // held locks must survive a full disk
	reg.OnRestored(renewAll)
	return o
}

// OnRevoke sets the hook that runs when a lease with keys of owner is revoked or expires. It panics if
// the owner already has a hook.
func (o *Owners) OnRevoke(owner Owner, hook Hook) {
	if _, dup := o.hooks[owner]; dup {
		panic(fmt.Sprintf("leasetable: owner %d has a hook already", owner))
	}
	o.hooks[owner] = hook
	o.order = append(o.order, owner)
	slices.Sort(o.order)
}

// Weigh sets the Weight function for an owner's keys. The default weight is the key's length.
func (o *Owners) Weigh(owner Owner, w Weight) { o.weights[owner] = w }

func (o *Owners) weigh(r state.Reader, attached attachment) int {
	if weight := o.weights[attached.Owner]; weight != nil {
		return weight(r, attached.Key)
	}
	return len(attached.Key)
}

// Revoke ends a lease and deletes its keys, even if its deadline has already passed. If the keys weigh
// more than state.MaxAtomicBytes, it deletes only some of them, and the next revocation or expiry
// continues.
func (o *Owners) Revoke(tx *state.Tx, id uint64, cmd *command.Command) error {
	l, ok := getLease(tx, id)
	if !ok {
		return ErrNotFound(id)
	}
	return o.end(tx, l, false /* expired */, cmd)
}

func (o *Owners) end(tx *state.Tx, l Lease, expired bool, cmd *command.Command) error {
	e := expiryBatch{leases: []Lease{l}}
	e.collectKeys(tx, o, math.MaxInt)
	if e.partial {
		return o.endPartially(tx, &e, expired, cmd)
	}
	e.deleteRows(tx)
	txDeadlines(tx).remove(deadline{l.Deadline, l.ID})
	return o.notifyOwners(tx, &e, expired, cmd)
}

// EncodeStep returns the payload of KindStep, which advances the lease clock. elapsed is the time in
// milliseconds measured since the step numbered prevStep.
func EncodeStep(prevStep, elapsed uint64) []byte { return record.AppendUints(nil, prevStep, elapsed) }

func applyStep(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	var prevStep, elapsed uint64
	if err := record.DecodeUints("a lease clock step", cmd.Payload, &prevStep, &elapsed); err != nil {
		return nil, err
	}

	c := readClock(tx)
	if prevStep != c.step {
		return nil, errs.New(errs.Conflict, "lease clock: the current step is %d, expected %d", c.step, prevStep)
	}
	c.step++
	c.now += min(elapsed, MaxStep)
	c.write(tx)
	return nil, nil
}

// Encode returns the payload of KindGrant.
func (g *Grant) Encode() []byte {
	b := make([]byte, 0, 2+3*binary.MaxVarintLen64+len(g.Meta))
	b = append(record.AppendUints(b, g.ID, g.TTL), byte(g.Owner))
	return record.AppendBytes(record.AppendBool(b, g.Auto), g.Meta)
}

func decodeGrant(b []byte) (g Grant, err error) {
	r := record.NewReader(b)
	r.Uints(&g.ID, &g.TTL)
	g.Owner = Owner(r.Byte())
	g.Auto = r.Bool()
	g.Meta = r.Bytes()
	return g, r.Err("a lease grant")
}

func applyGrant(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	g, err := decodeGrant(cmd.Payload)
	if err != nil {
		return nil, err
	}
	if err := migrationtable.CheckKeysWritable(tx); err != nil && g.Owner == OwnerNone {
		return nil, err
	}
	if err := CheckGrant(tx, g); err != nil {
		return nil, err
	}
	l := g.Apply(tx)
	return record.AppendUints(make([]byte, 0, 24), l.ID, l.TTL, l.Granted), nil
}

// DecodeGranted decodes the result of KindGrant. It sets only ID, TTL and Granted.
func DecodeGranted(b []byte) (l Lease, err error) {
	return l, record.DecodeUints("a granted lease", b, &l.ID, &l.TTL, &l.Granted)
}

// EncodeID returns the payload of KindRevoke.
func EncodeID(id uint64) []byte { return record.AppendUints(nil, id) }

func (o *Owners) applyRevoke(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	var id uint64
	if err := record.DecodeUints("a lease revocation", cmd.Payload, &id); err != nil {
		return nil, err
	}
	return o.revokeForUser(tx, id, cmd)
}

func (o *Owners) revokeForUser(tx *state.Tx, id uint64, cmd *command.Command) ([]byte, error) {
	if err := CheckWritable(tx, id); err != nil {
		return nil, err
	}
	if err := o.Revoke(tx, id, cmd); err != nil {
		return nil, err
	}

	if _, exists := getLease(tx, id); exists {
		return record.AppendBool(nil, true), nil
	}
	return nil, nil
}

// RevokeIfUnchanged returns a command that revokes a lease only if it is still the grant, with the keys,
// that v shows. It fails with revision_mismatch otherwise.
func RevokeIfUnchanged(v *state.View, id uint64) (command.Kind, []byte) {
	return KindRevokeUnchanged, record.AppendBytes(EncodeID(id), fingerprint(v, id))
}

func fingerprint(r state.Reader, id uint64) []byte {
	l, _ := getLease(r, id)
	h := sha256.New()
	b := record.AppendUints(nil, l.Granted)
	h.Write(b)
	l.forEachKey(r, func(_ []byte, a attachment) bool {
		b = record.AppendBytes(append(b[:0], byte(a.Owner)), a.Key)
		h.Write(b)
		return true
	})
	return h.Sum(nil)
}

func (o *Owners) applyRevokeUnchanged(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	r := record.NewReader(cmd.Payload)
	id := r.Uint()
	want := r.Bytes()
	if err := r.Err("a conditional lease revocation"); err != nil {
		return nil, err
	}
	if !bytes.Equal(fingerprint(tx, id), want) {
		return nil, errs.New(errs.RevisionMismatch, "the keys of lease %d changed while its revocation was being authorized; try again", id)
	}
	return o.revokeForUser(tx, id, cmd)
}

// KeysLeft decodes the result of KindRevoke, and reports whether the lease still has keys.
func KeysLeft(result []byte) bool { return len(result) > 0 }

// MaxRenew is the maximum number of leases that a proposer should put in one renewal, so that it takes no
// longer than other commands.
const MaxRenew = 256

// EncodeRenew returns the payload of KindRenew.
func EncodeRenew(ids ...uint64) []byte {
	return record.AppendUints(record.AppendUints(make([]byte, 0, 2+10*len(ids)), uint64(len(ids))), ids...)
}

// DecodeRenewed decodes the result of a KindRenew command for n leases. It sets TTL and Granted of each
// lease; both are 0 if the lease is unknown or has ended.
func DecodeRenewed(b []byte, n int) ([]Lease, error) {
	renewed := make([]Lease, n)
	r := record.NewReader(b)
	for i := range renewed {
		r.Uints(&renewed[i].TTL, &renewed[i].Granted)
	}
	return renewed, r.Err("renewed leases")
}

// applyRenew renews the listed leases. Only a migration rejects the command; the result has an outcome for each
// lease. A lease whose deadline has passed is expired here, if the command's budget allows, so that a
// client that learns of the expiry also finds the keys deleted.
func (o *Owners) applyRenew(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	if err := checkRenewable(tx, cmd.Payload); err != nil {
		return nil, err
	}

	result := make([]byte, 0, len(cmd.Payload)+16)
	r := record.NewReader(cmd.Payload)
	for n := r.Count(); n > 0; n-- {
		id := r.Uint()
		if r.Failed() {
			break
		}

		l, ok := Renew(tx, id)
		if !ok && !tx.OverBudget() {
			if overdue, exists := getLease(tx, id); exists {
				if err := o.end(tx, overdue, true /* expired */, cmd); err != nil {
					return nil, err
				}
			}
		}
		result = record.AppendUints(result, l.TTL, l.Granted)
	}
	return result, r.Err("a lease renewal")
}

// checkRenewable calls CheckWritable for the leases in the payload of KindRenew.
func checkRenewable(tx *state.Tx, payload []byte) error {
	r := record.NewReader(payload)
	for range r.Count() {
		if err := CheckWritable(tx, r.Uint()); err != nil {
			return err
		}
	}
	return nil
}

func formatMillis(ms uint64) string {
	if ms > MaxTTL {
		return fmt.Sprintf("%dms", ms)
	}
	return (time.Duration(ms) * time.Millisecond).String()
}
