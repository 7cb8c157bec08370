package table

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// The table and the commands of the tree of clusters.
const (
	Uplinks state.TableID = 0x19c // UplinkKey → Uplink

	KindSetTreeID    command.Kind = 0x6050 // Seed; the result is the Uplink
	KindAttach       command.Kind = 0x6051
	KindDetach       command.Kind = 0x6052
	KindUpdateUplink command.Kind = 0x6053

	TopicUplink = watch.Topic(Uplinks) // the cluster was attached or detached
)

// UplinkKey is the key of the only row of Uplinks.
var UplinkKey = []byte("uplink")

// Uplink is the place of this cluster in a tree of clusters.
type Uplink struct {
	ID       string // empty until the cluster has a parent or a child
	Parent   *Parent
	Restored bool // a restore has removed Parent
}

// Fields is the stored form.
func (u *Uplink) Fields(c *record.Codec) {
	c.String(&u.ID)
	record.Optional(c, &u.Parent, record.Struct)
	c.Bool(&u.Restored)
}

// Lineage returns the IDs of the clusters from the root down to this one.
func (u *Uplink) Lineage() []string {
	if u.Parent == nil {
		return []string{u.ID}
	}
	return append(slices.Clone(u.Parent.Ancestors), u.ID)
}

// Parent is an enrolment with a parent cluster. It is also the payload of KindAttach, and of
// KindUpdateUplink, which changes Connection and Ancestors if Revision matches.
type Parent struct {
	Name       string   // of this cluster among the parent's hosts
	Secret     string   // encrypted with the cluster key
	Connection []byte   // addresses and certificates, as package uplink encodes them
	Ancestors  []string // from the root to the parent
	Revision   uint64   // of the enrolment
	Attached   int64    // Unix nanoseconds
}

// Fields is the stored form.
func (p *Parent) Fields(c *record.Codec) {
	c.String(&p.Name)
	c.String(&p.Secret)
	c.Bytes(&p.Connection)
	record.List(c, &p.Ancestors, (*record.Codec).String)
	c.Uint(&p.Revision)
	c.Int(&p.Attached)
}

// Seed is random text from which the ID of the cluster is made.
type Seed struct{ Text string }

// Fields is the stored form.
func (s *Seed) Fields(c *record.Codec) { c.String(&s.Text) }

func registerUplink(reg *state.Registry) {
	reg.Table(Uplinks, "hosts_uplink")
	reg.Handle(KindSetTreeID, "hosts_set_tree_id", clusterversion.Hosts, statetable.Decoded(applySetTreeID))
	reg.Handle(KindAttach, "hosts_attach", clusterversion.Hosts, statetable.Decoded(applyAttach))
	reg.Handle(KindDetach, "hosts_detach", clusterversion.Hosts, applyDetach)
	reg.Handle(KindUpdateUplink, "hosts_update_uplink", clusterversion.Hosts, statetable.Decoded(applyUpdateUplink))

	reg.Audited(KindAttach, KindDetach)
	reg.Essential(KindDetach)
	reg.Unaudited("the uplink maintains this state automatically", KindSetTreeID, KindUpdateUplink)
	reg.OnRestored(leaveTree)
}

// GetUplink returns the row, which is empty for a cluster that has never been in a tree.
func GetUplink(r state.Reader) (*Uplink, error) {
	stored, ok := r.Get(Uplinks, UplinkKey)
	if !ok {
		return &Uplink{}, nil
	}
	u, err := record.Decode[Uplink](slices.Clone(stored))
	return &u, err
}

// putUplink stores the row, and has the new lineage sent to attached clusters.
func putUplink(tx *state.Tx, u *Uplink) {
	tx.Put(Uplinks, UplinkKey, record.Encode(u))
	WakeAgents(tx)
}

func newTreeID(tx *state.Tx, seed []byte) string {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(slices.Clone(seed), uint64(tx.Time())))
	return hex.EncodeToString(sum[:16])
}

// applySetTreeID gives the cluster an ID unless it has one, and returns the row.
func applySetTreeID(tx *state.Tx, seed Seed) ([]byte, error) {
	u, err := GetUplink(tx)
	if err != nil {
		return nil, err
	}
	if u.ID == "" {
		u.ID = newTreeID(tx, []byte(seed.Text))
		putUplink(tx, u)
	}
	return record.Encode(u), nil
}

// admitCluster rejects a child cluster that would close a loop or make the tree too deep. It gives
// this cluster an ID from seed if it has none.
func admitCluster(tx *state.Tx, childID string, seed []byte) error {
	u, err := GetUplink(tx)
	if err != nil {
		return err
	}

	switch lineage := u.Lineage(); {
	case u.ID == "":
		u.ID = newTreeID(tx, seed)
		tx.Put(Uplinks, UplinkKey, record.Encode(u))
	case childID == u.ID:
		return errs.New(errs.FailedPrecond, "loop: a cluster cannot attach to itself; create the token in the parent cluster")
	case slices.Contains(lineage, childID):
		return errs.New(errs.FailedPrecond, "loop: the token is from a cluster below this one; detach that cluster first")
	case len(lineage) >= api.MaxTreeDepth:
		return errs.New(errs.FailedPrecond,
			"the token is from a cluster on level %d, and a tree has at most %d levels; attach to a cluster nearer to the root",
			len(lineage), api.MaxTreeDepth)
	}
	return nil
}

// CheckDetached rejects attaching a cluster that has a parent.
func (u *Uplink) CheckDetached() error {
	if u.Parent == nil {
		return nil
	}
	return errs.New(errs.Conflict, "this cluster is already attached to a parent, as %s; run `nekoq cluster detach` first", u.Parent.Name)
}

func applyAttach(tx *state.Tx, p Parent) ([]byte, error) {
	u, err := GetUplink(tx)
	if err != nil || (u.Parent != nil && u.Parent.Secret == p.Secret) { // a repeated proposal
		return nil, err
	}
	if err := u.CheckDetached(); err != nil {
		return nil, err
	}

	p.Revision = tx.Next()
	p.Attached = tx.Time()
	u.Parent = &p
	u.Restored = false
	putUplink(tx, u)
	tx.Emit(TopicUplink, UplinkKey, nil)
	tx.Note(state.Note{Kind: "system", Name: UplinkKey, Action: "attach", Detail: "as " + p.Name})
	return nil, nil
}

func applyDetach(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	if err := record.DecodeUints("a command to detach the cluster", cmd.Payload); err != nil {
		return nil, err
	}
	u, err := GetUplink(tx)
	if err != nil {
		return nil, err
	}
	if u.Parent == nil && !u.Restored {
		return nil, errs.New(errs.NotFound, "this cluster is not attached to a parent")
	}

	u.Parent = nil
	u.Restored = false
	putUplink(tx, u)
	tx.Emit(TopicUplink, UplinkKey, nil)
	tx.Note(state.Note{Kind: "system", Name: UplinkKey, Action: "detach"})
	return nil, nil
}

func applyUpdateUplink(tx *state.Tx, p Parent) ([]byte, error) {
	u, err := GetUplink(tx)
	if err != nil || u.Parent == nil || u.Parent.Revision != p.Revision {
		return nil, err
	}

	u.Parent.Connection = p.Connection
	u.Parent.Ancestors = p.Ancestors
	putUplink(tx, u)
	return nil, nil
}

// leaveTree detaches a restored cluster and changes its ID. The original may still be running, and
// the copy has forgotten which of the parent's commands were executed since the backup.
func leaveTree(tx *state.Tx, r *state.Restoration) error {
	if r.Lossless {
		return nil
	}

	u, err := GetUplink(tx)
	if err != nil || u.ID == "" {
		return err
	}
	putUplink(tx, &Uplink{ID: newTreeID(tx, []byte(u.ID)), Restored: u.Restored || u.Parent != nil})
	return nil
}
