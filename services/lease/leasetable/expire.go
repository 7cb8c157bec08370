package leasetable

import (
	"encoding/binary"
	"fmt"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// MaxExpire limits the leases that one expire command ends, and maxExpireKeys the keys that it deletes.
// The last lease may exceed maxExpireKeys, if its keys fit in one command. Together they limit the delay
// for other writes to about 10 ms.
const (
	MaxExpire     = 1024
	maxExpireKeys = 1024
)

// EncodeExpire returns the payload of a KindExpire command that ends up to limit leases.
func EncodeExpire(limit int) []byte { return record.AppendUints(nil, uint64(limit)) }

// Expired is the result of KindExpire.
type Expired struct {
	Leases, Keys uint64
	More         bool // more leases are due
}

func (e Expired) encode() []byte {
	return record.AppendBool(record.AppendUints(make([]byte, 0, 16), e.Leases, e.Keys), e.More)
}

// DecodeExpired decodes the result of KindExpire.
func DecodeExpired(b []byte) (e Expired, err error) {
	r := record.NewReader(b)
	r.Uints(&e.Leases, &e.Keys)
	e.More = r.Bool()
	return e, r.Err("the result of a lease expiry")
}

// expiryBatch holds the leases that one command expires or revokes, and their keys. The byte slices point
// into the state.
type expiryBatch struct {
	leases  []Lease
	keyEnds []int    // by lease: the end offset of its part of keys
	keys    [][]byte // grouped by lease, then sorted by owner and key
	owners  []Owner  // parallel to keys
	rows    [][]byte // row keys to delete from TableAttached
	partial bool     // the batch has a single lease and only some of its keys
}

// applyExpire ends the leases that are due. It reads everything before it writes, because writing during
// a scan copies the overlay's tree nodes.
func (o *Owners) applyExpire(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	var limit uint64
	if err := record.DecodeUints("a lease expiry", cmd.Payload, &limit); err != nil {
		return nil, err
	}

	x := txDeadlines(tx)
	if x.canResume(tx) {
		resume(tx)
		return Expired{More: true}.encode(), nil
	}

	due, more := x.firstDue(readClock(tx).now, min(limit, MaxExpire))
	if len(due) == 0 {
		return Expired{}.encode(), nil
	}
	leases, err := readLeases(tx, due)
	if err != nil {
		return nil, err
	}

	// If the leases have too many keys, leave the later leases to the next command.
	e := expiryBatch{leases: leases}
	if n := e.collectKeys(tx, o, maxExpireKeys); n < len(leases) {
		e.leases = leases[:n]
		more = true
	}
	if e.partial {
		return Expired{Keys: uint64(len(e.keys)), More: true}.encode(), o.endPartially(tx, &e, true /* expired */, cmd)
	}

	result := Expired{Leases: uint64(len(e.leases)), Keys: uint64(len(e.keys)), More: more}
	e.deleteRows(tx)
	x.removeFirst(len(e.leases))
	if err := o.notifyOwners(tx, &e, true /* expired */, cmd); err != nil {
		return nil, err
	}
	return result.encode(), nil
}

// maxSkippedLeases is the number of unrelated leases that a scan steps over before a seek is cheaper.
// Recently deleted leases count too, because the scan must step over their tombstones.
const maxSkippedLeases = 16

// idsAreClose estimates whether at most maxSkippedLeases leases have IDs between a and b, where a < b.
func idsAreClose(a, b uint64) bool {
	if a&autoBit != 0 {
		return (b-a)>>autoShift <= maxSkippedLeases
	}
	return b-a <= maxSkippedLeases
}

// readLeases returns the leases in the order of due. It reads them in ID order, with one scan for each
// run of nearby IDs.
func readLeases(r state.Reader, due []deadline) ([]Lease, error) {
	leases := make([]Lease, len(due))
	byID := make([]int, len(due))
	for i := range byID {
		byID[i] = i
	}
	slices.SortFunc(byID, func(a, b int) int {
		if due[a].id < due[b].id {
			return -1
		}
		return 1
	})

	for len(byID) > 0 {
		// Take the next run of nearby IDs.
		n := 1
		for n < len(byID) && idsAreClose(due[byID[n-1]].id, due[byID[n]].id) {
			n++
		}
		run := byID[:n]
		byID = byID[n:]
		if n == 1 {
			leases[run[0]], _ = getLease(r, due[run[0]].id)
			continue
		}

		skipped := 0 // consecutive; user-chosen IDs can be denser than idsAreClose assumes
		r.Scan(TableLeases, idKey(due[run[0]].id), idKey(due[run[n-1]].id+1), func(k, v []byte) bool {
			id := binary.BigEndian.Uint64(k)
			for len(run) > 0 && due[run[0]].id < id {
				run = run[1:]
			}
			if len(run) > 0 && due[run[0]].id == id {
				leases[run[0]], _ = decodeLease(id, v)
				run = run[1:]
				skipped = 0
				return len(run) > 0
			}
			skipped++
			return skipped <= maxSkippedLeases
		})
		for _, i := range run {
			leases[i], _ = getLease(r, due[i].id)
		}
	}

	for i := range leases {
		if leases[i].ID == 0 || leases[i].Deadline != due[i].at {
			return nil, errs.Damaged("a lease", "deadline %d refers to lease %d, which does not exist", due[i].at, due[i].id)
		}
	}
	return leases, nil
}

// collectKeys gathers the keys of whole leases until it has at least maxKeys or they weigh
// state.CommandBudget, and returns the number of leases covered. A lease whose keys weigh more than
// state.MaxAtomicBytes gets a partial batch of its own.
func (e *expiryBatch) collectKeys(tx *state.Tx, o *Owners, maxKeys int) (leases int) {
	e.keyEnds = make([]int, 0, len(e.leases))
	e.keys = make([][]byte, 0, len(e.leases))
	e.owners = make([]Owner, 0, len(e.leases))

	weight := 0
	for i := range e.leases {
		keys := len(e.keys)
		rows := len(e.rows)
		startWeight := weight
		if keys >= maxKeys || weight >= state.CommandBudget {
			return i
		}

		// If this lease is too heavy, truncate to partKeys and partRows. That keeps one command's budget
		// of the first lease, and nothing of a later lease.
		tooHeavy := false
		partKeys := keys
		partRows := rows
		e.leases[i].forEachKey(tx, func(row []byte, attached attachment) bool {
			if tooHeavy = weight-startWeight > state.MaxAtomicBytes; tooHeavy {
				return false
			}
			e.keys = append(e.keys, attached.Key)
			e.owners = append(e.owners, attached.Owner)
			if row != nil {
				e.rows = append(e.rows, row)
			}
			if i == 0 && weight < state.CommandBudget {
				partKeys = len(e.keys)
				partRows = len(e.rows)
			}
			if tx.AtLeastVersion(clusterversion.Budgets) {
				weight += o.weigh(tx, attached)
			}
			return true
		})
		if tooHeavy {
			e.keys = e.keys[:partKeys]
			e.owners = e.owners[:partKeys]
			e.rows = e.rows[:partRows]
		}
		if tooHeavy && i > 0 {
			return i
		}

		e.keyEnds = append(e.keyEnds, len(e.keys))
		e.partial = tooHeavy
		if tooHeavy {
			return 1
		}
	}
	return len(e.leases)
}

// endPartially deletes the keys of a partial batch. The lease's row stays, with a deadline that has
// passed, so the lease counts as ended and the leader's loop deletes the remaining keys.
func (o *Owners) endPartially(tx *state.Tx, e *expiryBatch, expired bool, cmd *command.Command) error {
	l := e.leases[0]
	if len(e.rows) < len(e.keys) { // the batch includes the inline key
		l.inline = attachment{}
	}
	l.setDeadline(tx, min(l.Deadline, readClock(tx).now))

	for _, row := range e.rows {
		tx.DeleteFound(TableAttached, row)
	}
	return o.notifyOwners(tx, e, expired, cmd)
}

// deleteRows deletes the rows of the leases and of their attachments.
func (e *expiryBatch) deleteRows(tx *state.Tx) {
	b := make([]byte, 0, 8*len(e.leases))
	for i := range e.leases {
		b = binary.BigEndian.AppendUint64(b, e.leases[i].ID)
		tx.DeleteFound(TableLeases, b[8*i:8*i+8:8*i+8])
	}
	for _, row := range e.rows {
		tx.DeleteFound(TableAttached, row)
	}
}

// notifyOwners calls each owner's hook with its keys, in ascending order of owners. Unless the batch is
// partial, it then emits an Ended event for each lease.
func (o *Owners) notifyOwners(tx *state.Tx, e *expiryBatch, expired bool, cmd *command.Command) error {
	for _, owner := range o.order {
		var ends []End
		from := 0
		for i, to := range e.keyEnds {
			keys := e.ownedBy(owner, from, to)
			from = to
			if len(keys) == 0 {
				continue
			}
			if ends == nil {
				ends = make([]End, 0, len(e.keyEnds)-i)
			}
			ends = append(ends, End{Lease: e.leases[i].ID, Expired: expired, Time: cmd.Time, Actor: cmd.Actor, Keys: keys})
		}
		if len(ends) == 0 {
			continue
		}
		if err := o.hooks[owner](tx, ends); err != nil {
			return fmt.Errorf("lease: ending lease %d and %d more: %w", ends[0].Lease, len(ends)-1, err)
		}
	}

	if e.partial {
		return nil
	}
	for i := range e.leases {
		id := e.leases[i].ID
		tx.Emit(watch.TopicLease, idKey(id), Ended{Lease: id, Expired: expired})
	}
	return nil
}

// ownedBy returns the keys in e.keys[from:to] that belong to owner.
func (e *expiryBatch) ownedBy(owner Owner, from, to int) [][]byte {
	for from < to && e.owners[from] < owner {
		from++
	}
	end := from
	for end < to && e.owners[end] == owner {
		end++
	}
	return e.keys[from:end:end]
}
