package state

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// A request with an idempotency key is stored as one row, in two stages. The request's command stores its
// result atomically with its effect, so the effect happens only once despite any failure. A second
// command replaces that result with the response for the client. Only retries read these rows, so they
// advance no revision and emit no events.

// The commands of idempotency keys.
const (
	KindIdempotent      command.Kind = 0x0007
	KindKeepResponse    command.Kind = 0x0008
	KindExpireResponses command.Kind = 0x0009
)

// The budget of one ExpireResponses command.
const (
	maxExpiredRows  = 1000
	maxExpiredBytes = 16 << 20
)

// idempotencyOverhead is the approximate file space of a key, excluding its result or response.
const idempotencyOverhead = 192

var totalUsageKey = []byte("*")

func registerIdempotency(r *Registry) {
	r.Table(tableIdempotency, "idempotency")
	r.Table(tableIdempotencyAge, "idempotency_age")
	r.Table(tableIdempotencyUsage, "idempotency_usage")

	r.kinds[KindIdempotent] = &kind{kind: KindIdempotent, name: "idempotent", since: clusterversion.IdempotencyKeys, wraps: applyIdempotent}
	r.Handle(KindKeepResponse, "idempotency.keep", clusterversion.IdempotencyKeys, keepResponse)
	r.Handle(KindExpireResponses, "idempotency.expire", clusterversion.IdempotencyKeys, expireResponses)
	r.Quiet(KindKeepResponse, KindExpireResponses)
	r.Unaudited("the wrapped command is audited", KindIdempotent)
	r.Unaudited("idempotency keys only deduplicate retries", KindKeepResponse, KindExpireResponses)
}

// IdempotentRequest is the row stored under an idempotency key.
type IdempotentRequest struct {
	User, Request []byte // the hashes from command.IdempotencyKey
	Revision      uint64 // at which the request's command took effect; 0 for none
	Answered      bool   // Data is the response, not the command's result
	Data          []byte
}

// Fields implements record.Fields.
func (r *IdempotentRequest) Fields(c *record.Codec) {
	c.Bytes(&r.User)
	c.Bytes(&r.Request)
	c.Uint(&r.Revision)
	c.Bool(&r.Answered)
	c.Bytes(&r.Data)
}

// FindIdempotent returns the request stored under name, or nil if there is none. Its slices are valid as
// long as r is.
func FindIdempotent(r Reader, name [16]byte) (*IdempotentRequest, error) {
	row, ok := r.Get(tableIdempotency, name[:])
	if !ok {
		return nil, nil
	}
	stored, err := record.Decode[IdempotentRequest](row)
	return &stored, err
}

// IdempotencyUsage returns the bytes used by the keys of one user, and by the keys of all users.
func IdempotencyUsage(r Reader, user [8]byte) (own, all uint64) {
	return usage(r, user[:]), usage(r, totalUsageKey)
}

// OldestIdempotent returns when the oldest key was first used; ok is false if there is none.
func OldestIdempotent(r Reader) (at time.Time, ok bool) {
	r.Scan(tableIdempotencyAge, nil, nil, func(k, _ []byte) bool {
		at, ok = time.Unix(0, int64(binary.BigEndian.Uint64(k))), true
		return false
	})
	return at, ok
}

// ErrKeyReused rejects a request whose idempotency key belongs to another request.
var ErrKeyReused = errs.New(errs.IdempotencyKeyReused,
	"this Idempotency-Key was used for a different request: send the first request unchanged, or use a new key; nothing was changed").
	With(errs.Detail{Field: "Idempotency-Key"})

// keyedPayload is the payload of Idempotent and KeepResponse.
type keyedPayload struct {
	User, Name, Request []byte
	Kind                command.Kind // Idempotent only: the kind of the wrapped command
	Failed              bool         // KeepResponse only: the response is an error
	Data                []byte       // the command's payload, or the response
}

func (k *keyedPayload) Fields(c *record.Codec) {
	c.Bytes(&k.User)
	c.Bytes(&k.Name)
	c.Bytes(&k.Request)
	record.Uint(c, &k.Kind)
	c.Bool(&k.Failed)
	c.Bytes(&k.Data)
}

func newKeyedPayload(key *command.IdempotencyKey) keyedPayload {
	return keyedPayload{User: key.User[:], Name: key.Name[:], Request: key.Request[:]}
}

// decodeAndLookUp decodes a keyedPayload and returns the request stored under its key, which is nil for a new key.
func decodeAndLookUp(r Reader, payload []byte) (k keyedPayload, stored *IdempotentRequest, err error) {
	if k, err = record.Decode[keyedPayload](payload); err != nil {
		return k, nil, err
	}
	var shape command.IdempotencyKey
	if len(k.User) != len(shape.User) || len(k.Name) != len(shape.Name) {
		return k, nil, errs.Damaged("an idempotency key", "its hashes have %d and %d bytes", len(k.User), len(k.Name))
	}
	stored, err = FindIdempotent(r, [16]byte(k.Name))
	return k, stored, err
}

// Idempotent wraps a command that has a Key, so that it takes effect once for that key.
func Idempotent(cmd command.Command) command.Command {
	k := newKeyedPayload(cmd.Key)
	k.Kind, k.Data = cmd.Kind, cmd.Payload
	cmd.Kind, cmd.Payload, cmd.Key = KindIdempotent, record.Encode(&k), nil
	return cmd
}

// applyIdempotent applies the wrapped command if its key is new. Otherwise it returns the stored result
// or rejects the command.
func applyIdempotent(m *Machine, cmd *command.Command) (Result, error) {
	k, stored, err := decodeAndLookUp(&m.tx, cmd.Payload)
	switch {
	case err != nil:
		return Result{}, err
	case stored == nil:
	case !bytes.Equal(stored.Request, k.Request):
		return Result{Revision: m.meta.revision, Err: ErrKeyReused}, nil
	case stored.Answered:
		return Result{
			Revision: m.meta.revision,
			Err:      errs.New(errs.Unavailable, "an earlier attempt with this Idempotency-Key has just completed; retry to get its response"),
		}, nil
	default:
		return Result{Revision: stored.Revision, Changed: true, Data: bytes.Clone(stored.Data)}, nil
	}

	h := m.reg.kinds[k.Kind]
	if h == nil || h.wraps != nil {
		return Result{}, fmt.Errorf("it contains command kind %#x, which this binary cannot apply; install the version that the cluster runs",
			uint16(k.Kind))
	}
	inner := *cmd
	inner.Kind, inner.Payload = k.Kind, k.Data
	r, err := m.runApplier(h, &inner)

	// A command that changed nothing is safe to repeat, so it needs no row.
	if err == nil && r.Changed {
		m.tx.putIdempotent(k.Name, nil, &IdempotentRequest{User: k.User, Request: k.Request, Revision: r.Revision, Data: r.Data})
	}
	return r, err
}

// KeepResponse returns a command that stores the response for key, unless a response is already stored.
// failed marks an error response, which never replaces the result of a command that took effect.
// Result.Changed reports whether this response was stored.
func KeepResponse(key *command.IdempotencyKey, response []byte, failed bool) command.Command {
	k := newKeyedPayload(key)
	k.Failed, k.Data = failed, response
	return command.Command{Kind: KindKeepResponse, Payload: record.Encode(&k)}
}

func keepResponse(tx *Tx, cmd *command.Command) ([]byte, error) {
	k, stored, err := decodeAndLookUp(tx, cmd.Payload)
	if err != nil {
		return nil, err
	}

	next := IdempotentRequest{User: k.User, Request: k.Request, Answered: true, Data: k.Data}
	if stored != nil {
		if stored.Answered || k.Failed || !bytes.Equal(stored.Request, k.Request) {
			return nil, nil
		}
		next.Revision = stored.Revision
	}
	tx.putIdempotent(k.Name, stored, &next)
	return nil, nil
}

// ExpireResponses returns a command that removes idempotency keys first used before cutoff, oldest first,
// until all keys together use at most keepBytes. Its work is bounded, so the caller repeats it until it
// changes nothing.
func ExpireResponses(cutoff time.Time, keepBytes uint64) command.Command {
	return command.Command{Kind: KindExpireResponses, Payload: record.AppendUints(nil, uint64(cutoff.UnixNano()), keepBytes)}
}

func expireResponses(tx *Tx, cmd *command.Command) ([]byte, error) {
	var cutoff, keepBytes uint64
	err := record.DecodeUints("a command to expire idempotency keys", cmd.Payload, &cutoff, &keepBytes)
	if err != nil {
		return nil, err
	}

	rows, size := 0, 0
	tx.Scan(tableIdempotencyAge, nil, binary.BigEndian.AppendUint64(nil, cutoff), func(ageKey, _ []byte) bool {
		if usage(tx, totalUsageKey) <= keepBytes {
			return false
		}
		name := ageKey[8:]
		var old *IdempotentRequest
		if old, err = FindIdempotent(tx, [16]byte(name)); err == nil && old == nil {
			err = errs.Damaged("an idempotency key", "%x has an age entry but no row", name)
		}
		if err != nil {
			return false
		}

		tx.DeleteFound(tableIdempotency, name)
		tx.DeleteFound(tableIdempotencyAge, ageKey)
		tx.addUsage(old.User, -idempotencyOverhead-len(old.Data))
		rows, size = rows+1, size+len(old.Data)
		return rows < maxExpiredRows && size < maxExpiredBytes
	})
	return nil, err
}

// putIdempotent writes the row of a key, in place of old if that is not nil. It keeps no slice of
// the payload, which would keep the whole log entry in memory.
func (tx *Tx) putIdempotent(name []byte, old, next *IdempotentRequest) {
	delta := len(next.Data)
	if old == nil {
		delta += idempotencyOverhead
		tx.Put(tableIdempotencyAge, slices.Concat(binary.BigEndian.AppendUint64(nil, uint64(tx.Time())), name), nil)
	} else {
		delta -= len(old.Data)
	}
	tx.Put(tableIdempotency, bytes.Clone(name), record.Encode(next))
	tx.addUsage(next.User, delta)
}

func usage(r Reader, usageKey []byte) uint64 {
	if row, ok := r.Get(tableIdempotencyUsage, usageKey); ok {
		return binary.BigEndian.Uint64(row)
	}
	return 0
}

func (tx *Tx) addUsage(user []byte, size int) {
	for _, usageKey := range [][]byte{bytes.Clone(user), totalUsageKey} {
		if sum := usage(tx, usageKey) + uint64(size); sum > 0 {
			tx.Put(tableIdempotencyUsage, usageKey, binary.BigEndian.AppendUint64(nil, sum))
		} else {
			tx.Delete(tableIdempotencyUsage, usageKey)
		}
	}
}
