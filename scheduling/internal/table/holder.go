package table

import (
	"encoding/binary"
	"slices"

	"github.com/tidwall/btree"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Holder is a row of Holders: a process that executes runs, either a NekoQ node or an external worker. It
// takes runs from its Lanes, and Busy of its Slots are in use.
type Holder struct {
	Node   string // the node ID; "" for a worker
	Name   string
	Area   string
	Lanes  []string
	Slots  uint64
	Weight uint64
	Labels map[string]string
	Since  uint64 // registration time, in Unix milliseconds
	Busy   uint64
	Gone   bool // its lease has ended, and its runs are lost

	Owner owner.Owner // who registered the worker; zero without authentication, or before clusterversion.RunUsers

	Confirms bool // it is a worker that reports each run as soon as it has received it
}

// Fields defines the stored encoding.
func (h *Holder) Fields(c *record.Codec) {
	h.fields(c)
	if c.More(!h.Owner.IsZero() || h.Confirms) {
		h.Owner.Fields(c)
	}
	if c.More(h.Confirms) {
		c.Bool(&h.Confirms)
	}
}

func (h *Holder) fields(c *record.Codec) {
	c.String(&h.Node)
	c.String(&h.Name)
	c.String(&h.Area)
	record.List(c, &h.Lanes, (*record.Codec).String)
	c.Uint(&h.Slots)
	c.Uint(&h.Weight)
	c.StringMap(&h.Labels)
	c.Uint(&h.Since)
	c.Uint(&h.Busy)
	c.Bool(&h.Gone)
}

// IndexHolders names the in-memory index of holders.
const IndexHolders = "jobs_holders"

type holderIndex struct{ Pool }

func newHolderIndex() state.Index { return &holderIndex{} }

// Rebuild implements state.Index. It panics on a corrupt row, which makes loading the state fail.
func (h *holderIndex) Rebuild(r state.Reader) {
	h.tree = btree.NewBTreeGOptions(Candidate.less, btree.Options{Degree: 8}) // small nodes are cheap to copy on write
	state.FeedIndex(h, r, Holders)
}

// Change implements state.Index.
func (h *holderIndex) Change(_ state.TableID, key, value []byte) {
	id := binary.BigEndian.Uint64(key)
	if value == nil {
		h.Replace(id, h.get(id), nil)
		return
	}
	row, err := record.Decode[Holder](value)
	if err != nil {
		panic(err)
	}
	h.Replace(id, h.get(id), &row)
}

// Freeze returns a copy-on-write snapshot for a view.
func (h *holderIndex) Freeze() any { return &holderIndex{Pool{h.tree.Copy()}} }

// Save returns a function that restores the current content, to roll back a command with several steps.
func (h *holderIndex) Save() func() {
	before := h.tree.Copy()
	return func() { h.tree = before }
}

func (h *holderIndex) get(id uint64) *Holder {
	found, _ := h.tree.Get(Candidate{List: registered, ID: id})
	return found.Holder
}

func (h *holderIndex) list() []Candidate { return slices.Collect(h.All(registered, "")) }

func holderIndexOf(tx *state.Tx) *holderIndex { return tx.Index(IndexHolders).(*holderIndex) }

// EachHolder calls fn for the holders with IDs greater than after, in registration order, until fn
// returns false. fn must not modify them, or look up others.
func EachHolder(v *state.View, after uint64, fn func(id uint64, h *Holder) bool) {
	v.Frozen(IndexHolders).(*holderIndex).from(Candidate{List: registered, ID: after + 1})(func(h Candidate) bool { return fn(h.ID, h.Holder) })
}

// GetHolder returns a holder, or nil if it does not exist.
func GetHolder(v *state.View, id uint64) *Holder {
	return v.Frozen(IndexHolders).(*holderIndex).get(id)
}

// Join is the payload of KindJoin, which registers a holder and grants its lease. The result is Joined.
type Join struct {
	Holder Holder
	TTL    uint64 // lease TTL in milliseconds
}

// Fields defines the stored encoding.
func (j *Join) Fields(c *record.Codec) {
	j.Holder.fields(c)
	c.Uint(&j.TTL)
	if c.Since(clusterversion.RunUsers, !j.Holder.Owner.IsZero() || j.Holder.Confirms) {
		j.Holder.Owner.Fields(c)
	}
	if c.Since(clusterversion.StartDeadlines, j.Holder.Confirms) {
		features := []byte{packBits(j.Holder.Confirms)} // with a length, so that a truncated payload is noticed
		c.Bytes(&features)
		j.Holder.Confirms = len(features) > 0 && features[0]&1 != 0
	}
}

// Joined is the result of KindJoin: the holder's ID, which is also its lease ID.
type Joined struct{ Holder uint64 }

// Fields defines the stored encoding.
func (j *Joined) Fields(c *record.Codec) { c.Uint(&j.Holder) }

func (t *appliers) applyJoin(tx *state.Tx, p Join) ([]byte, error) {
	if p.Holder.Node == "" && !t.areas.Exists(tx, p.Holder.Area) {
		return nil, errs.New(errs.NotFound, "area %q not found", p.Holder.Area).With(errs.Detail{Field: "area", Value: p.Holder.Area})
	}
	grant := leasetable.Grant{TTL: p.TTL, Owner: leasetable.OwnerScheduling}
	if err := leasetable.CheckGrant(tx, grant); err != nil {
		return nil, err
	}

	// A node that registers again, as after a restart, no longer executes the runs of its previous registration.
	if p.Holder.Node != "" {
		for _, h := range holderIndexOf(tx).list() {
			if h.Node == p.Holder.Node {
				markGone(tx, h.ID)
			}
		}
	}

	lease := grant.Apply(tx)
	leasetable.Attach(tx, lease.ID, leasetable.OwnerScheduling, key64(lease.ID))
	p.Holder.Since = nowMillis(tx)
	p.Holder.Busy = 0
	p.Holder.Gone = false
	tx.Put(Holders, key64(lease.ID), record.Encode(&p.Holder))
	emitFreed(tx, p.Holder.Lanes...)
	tx.Emit(TopicWork, []byte{0}, nil)
	return record.Encode(&Joined{lease.ID}), nil
}

// markGone flags a holder as dead and wakes the leader, which ends its attempts with KindLose.
func markGone(tx *state.Tx, id uint64) {
	h := holderIndexOf(tx).get(id)
	if h == nil || h.Gone {
		return
	}
	gone := *h
	gone.Gone = true
	tx.Put(Holders, key64(id), record.Encode(&gone))
	emitFreed(tx, h.Lanes...)
	tx.Emit(TopicWork, []byte{0}, nil)
	tx.Emit(TopicHeld, key64(id), &HolderEvent{}) // wakes the holder's pending polls
}

// onLeasesEnded marks the holders of expired or revoked leases as gone.
func onLeasesEnded(tx *state.Tx, ends []leasetable.End) error {
	for _, end := range ends {
		for _, key := range end.Keys {
			markGone(tx, binary.BigEndian.Uint64(key))
		}
	}
	return nil
}

// Lose is the payload of KindLose, which ends a batch of a dead holder's attempts as lost. The last batch
// deletes the holder.
type Lose struct{ Holder uint64 }

// Fields defines the stored encoding.
func (l *Lose) Fields(c *record.Codec) { c.Uint(&l.Holder) }

func applyLose(tx *state.Tx, p Lose) ([]byte, error) {
	holder := holderIndexOf(tx).get(p.Holder)
	if holder == nil || !holder.Gone {
		return nil, nil
	}

	lost := runsHeldBy(tx, p.Holder, maxLoseBatch)
	complete := len(lost) < maxLoseBatch
	rt := newRunTx(tx)
	for _, k := range lost {
		if tx.OverBudget() {
			complete = false
			break
		}
		run, ok, err := statetable.Read[Run](tx, Runs, k.bytes())
		if err != nil {
			return nil, err
		}
		if !ok {
			return nil, errs.Damaged("the job tables", "run %d of job %d is assigned but not open", k.Run, k.Job)
		}

		head, plan, err := readExistingJob(tx, k.Job)
		if err != nil {
			return nil, err
		}
		if err := rt.endAttempt(head, plan, k, &run,
			Result{Outcome: Lost, Reason: holder.Name + " is gone"}, false /* unresponsive */); err != nil {
			return nil, err
		}
		putPlan(tx, k.Job, plan)
	}
	rt.flush()

	if complete {
		tx.Delete(Holders, key64(p.Holder))
	}
	return nil, nil
}

// Retire is the payload of KindRetire: a holder keeps its runs and gets no new ones.
type Retire struct{ Holder uint64 }

// Fields defines the stored encoding.
func (r *Retire) Fields(c *record.Codec) { c.Uint(&r.Holder) }

func applyRetire(tx *state.Tx, p Retire) ([]byte, error) {
	if h := holderIndexOf(tx).get(p.Holder); h != nil && h.Slots > 0 {
		retired := *h
		retired.Slots = 0
		tx.Put(Holders, key64(p.Holder), record.Encode(&retired))
		emitFreed(tx, h.Lanes...)
	}
	return nil, nil
}

// Reclaim is the payload of KindReclaim, which frees slots that attempts have kept after they were ended by force.
// Their worker no longer executes them. The slots of the runs that are assigned to it stay occupied.
type Reclaim struct{ Holder, Slots uint64 }

// Fields defines the stored encoding.
func (r *Reclaim) Fields(c *record.Codec) {
	c.Uint(&r.Holder)
	c.Uint(&r.Slots)
}

func applyReclaim(tx *state.Tx, p Reclaim) ([]byte, error) {
	h := holderIndexOf(tx).get(p.Holder)
	if h == nil || h.Busy == 0 {
		return nil, nil
	}

	assigned := uint64(len(runsHeldBy(tx, p.Holder, int(h.Busy))))
	rt := newRunTx(tx)
	rt.busyDelta[p.Holder] = -int64(min(p.Slots, h.Busy-assigned))
	rt.wakeLeader = true
	rt.flush()
	return nil, nil
}

// runsHeldBy returns up to limit runs that are assigned to a holder.
func runsHeldBy(r state.Reader, holder uint64, limit int) (keys []RunKey) {
	r.Scan(Held, key64(holder), key64(holder+1), func(k, _ []byte) bool {
		keys = append(keys, readRunKey(k))
		return len(keys) < limit
	})
	return keys
}
