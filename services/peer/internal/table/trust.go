package table

import (
	"bytes"
	"crypto/subtle"
	"encoding/hex"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/pki"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Phase is the stage of a cluster's migration to TLS between nodes. Each phase begins when all members
// have completed the previous one, so that no node is cut off.
type Phase uint8

const (
	// Plain means that the cluster has no certificates.
	Plain Phase = iota
	// Both means that nodes get certificates, and accept both TLS and plaintext connections.
	Both
	// Dialling means that nodes dial with TLS and close their plaintext connections.
	Dialling
	// Secure means that nodes accept only TLS.
	Secure
)

func (p Phase) String() string {
	switch p {
	case Plain:
		return "plain"
	case Both:
		return "certificates"
	case Dialling:
		return "connections"
	case Secure:
		return "secure"
	}
	return "unknown"
}

// Trust is the trust configuration, by which nodes authenticate each other. It is a single row, which an
// insecure cluster lacks.
type Trust struct {
	Revision uint64 // store revision of the last change
	Phase    Phase
	// Authorities lists the trusted CAs, oldest first. Signer is the pin of the CA that signs.
	Authorities []Authority
	Signer      pki.Pin
	// KeepOld is how long a CA stays trusted after all nodes have stopped using it.
	KeepOld time.Duration
	// Key is the ID of the cluster key used for encryption. NextKey, if set, replaces it once all nodes
	// have that key.
	Key, NextKey string
	// First is the planned initial number of voters, or 0 once the cluster has reached it.
	First uint64
	// Identities is set if authentication is enabled from the first start.
	Identities bool
}

// Authority is a trusted certificate authority (CA).
type Authority struct {
	Certificate []byte // DER
	Key         []byte // private key, encrypted with the cluster key; empty for an offline CA
	Leaves      int64  // Unix nanoseconds at which the CA is retired; 0 while it is needed
	// Chain holds Certificate and its issuers as concatenated DER if the CA was issued externally, and is
	// empty otherwise.
	Chain []byte
}

// IsOutside reports whether the CA is offline: its key stays outside the cluster, and certificates are
// signed manually.
func (a Authority) IsOutside() bool { return len(a.Key) == 0 }

// Fields defines the stored encoding.
func (t *Trust) Fields(c *record.Codec) {
	c.Uint(&t.Revision)
	record.Uint(c, &t.Phase)
	record.List(c, &t.Authorities, record.Struct)
	fixedBytes(c, t.Signer[:])
	record.Int(c, &t.KeepOld)
	c.String(&t.Key)
	c.String(&t.NextKey)
	c.Uint(&t.First)
	c.Bool(&t.Identities)
}

// Fields defines the stored encoding.
func (a *Authority) Fields(c *record.Codec) {
	c.Bytes(&a.Certificate)
	c.Bytes(&a.Key)
	c.Int(&a.Leaves)
	c.Bytes(&a.Chain)
}

// Invitation allows one new node to join. The join token carries the ID and the secret.
type Invitation struct {
	ID      [8]byte
	Secret  pki.Pin // SHA-256 of the secret
	Node    string  // ID assigned to the node
	Expires int64   // Unix nanoseconds
	Used    pki.Pin // key pin of the node that joined; zero while unused
	Actor   string  // the user who created the invitation
	Rewound statetable.Rewound
	Replica bool // the node joins as a read replica
}

// Fields defines the stored encoding.
func (i *Invitation) Fields(c *record.Codec) {
	fixedBytes(c, i.ID[:])
	fixedBytes(c, i.Secret[:])
	c.String(&i.Node)
	c.Int(&i.Expires)
	fixedBytes(c, i.Used[:])
	c.String(&i.Actor)
	if c.Since(clusterversion.ReadReplicas, i.Rewound != 0 || i.Replica) {
		record.Int(c, &i.Rewound)
		c.Bool(&i.Replica)
	}
}

// fixedBytes encodes or decodes a byte string of fixed length.
func fixedBytes(c *record.Codec, b []byte) {
	got := b
	c.Bytes(&got)
	switch {
	case c.Writing(): // do not write to b, which may have concurrent readers
	case len(got) != len(b):
		c.Fail("a hash or ID has the wrong length")
	default:
		copy(b, got)
	}
}

// These limits affect the results of appliers, so they are not configurable.
const (
	MaxAuthorities = 4
	maxInvitations = 64
)

// setTrust is the payload of KindSetTrust.
type setTrust struct {
	from  uint64 // expected revision of the stored row; 0 for none
	trust Trust
}

// Fields defines the stored encoding.
func (p *setTrust) Fields(c *record.Codec) {
	c.Uint(&p.from)
	p.trust.Fields(c)
}

// admission is the payload of KindAdmit.
type admission struct {
	invitation [8]byte
	secret     pki.Pin
	member     Member
}

// Fields defines the stored encoding.
func (p *admission) Fields(c *record.Codec) {
	fixedBytes(c, p.invitation[:])
	fixedBytes(c, p.secret[:])
	p.member.Fields(c)
}

// SetTrust builds the command that replaces the trust configuration if its revision is still t.Revision.
func SetTrust(t Trust) command.Command {
	return command.Command{Kind: KindSetTrust, Payload: record.Encode(&setTrust{t.Revision, t})}
}

// Invite builds the command that stores an invitation, and revokes earlier ones for the same node.
func Invite(i Invitation) command.Command {
	return command.Command{Kind: KindInvite, Payload: record.Encode(&i)}
}

// Admit builds the command that redeems an invitation and adds m in the invited role, with the hash of its key.
// It has the same result as Join. The same node may retry until the invitation expires.
func Admit(id [8]byte, secret pki.Pin, m Member) command.Command {
	return command.Command{Kind: KindAdmit, Payload: record.Encode(&admission{id, secret, m})}
}

var trustKey = []byte("trust")

// readTrust returns a copy of the trust configuration, which may outlive r.
func readTrust(r state.Reader) (t Trust, err error) {
	if row, ok := r.Get(Security, trustKey); ok {
		t, err = record.Decode[Trust](bytes.Clone(row))
	}
	return t, err
}

func applySetTrust(tx *state.Tx, p setTrust) ([]byte, error) {
	existing, err := readTrust(tx)
	if err != nil {
		return nil, err
	}

	switch next := p.trust; {
	case existing.Revision != p.from:
		return nil, errs.New(errs.RevisionMismatch,
			"the cluster's certificates were changed concurrently at revision %d; try again", existing.Revision)
	case next.Phase < existing.Phase:
		return nil, errs.New(errs.Conflict, "a cluster that uses TLS cannot return to plaintext")
	case len(next.Authorities) == 0 || len(next.Authorities) > MaxAuthorities:
		return nil, errs.New(errs.Conflict, "a cluster must trust 1 to %d CAs, but this change would make it %d; wait until old CAs are retired",
			MaxAuthorities, len(next.Authorities))
	}
	p.trust.Revision = tx.Next()
	tx.Put(Security, trustKey, record.Encode(&p.trust))
	return nil, nil
}

func applyInvite(tx *state.Tx, cmd *command.Command, i Invitation) ([]byte, error) {
	if err := CheckID("id", i.Node); err != nil {
		return nil, err
	}
	if _, ok := tx.Get(Members, []byte(i.Node)); ok {
		return nil, errs.New(errs.AlreadyExists, "id: node %s is already in the cluster; a new node needs a unique ID", i.Node)
	}
	if i.Expires <= tx.Time() {
		return nil, errs.Invalid("ttl", time.Unix(0, i.Expires).UTC(), "a time in the future")
	}

	var obsolete [][]byte
	open := 0
	err := statetable.Each(tx, Invitations, nil, nil, func(other *Invitation) {
		if other.Expires <= state.RetentionTime(tx, tx.Time()) || other.Node == i.Node {
			obsolete = append(obsolete, other.ID[:])
		} else if other.Expires > tx.Time() {
			open++
		}
	})
	if err != nil {
		return nil, err
	}
	if open >= maxInvitations {
		return nil, errs.New(errs.Exhausted, "the limit of %d open invitations is reached; wait for some to expire", open)
	}

	for _, id := range obsolete {
		tx.Delete(Invitations, id)
	}
	i.Used = pki.Pin{}
	i.Actor = cmd.Actor
	tx.Put(Invitations, i.ID[:], record.Encode(&i))
	return nil, nil
}

func applyAdmit(tx *state.Tx, p admission) ([]byte, error) {
	i, _, err := statetable.Read[Invitation](tx, Invitations, p.invitation[:])
	if err != nil {
		return nil, err
	}
	if err := i.Check(p.secret, p.member.Key, tx.Time()); err != nil {
		return nil, err
	}
	if p.member.ID != i.Node || p.member.Key.IsZero() {
		return nil, errs.New(errs.Conflict, "the invitation is for node %s, which must present its own key", i.Node)
	}

	role := Joining
	if i.Replica {
		role = Replica
	}
	out, err := addMember(tx, p.member, role)
	if err == nil && i.Used.IsZero() {
		i.Used = p.member.Key
		tx.Put(Invitations, i.ID[:], record.Encode(&i))
	}
	return out, err
}

// Check returns an error unless the invitation may be redeemed with the given hashes of the secret and
// the node's key. now is in Unix nanoseconds. The zero Invitation stands for an unknown one.
func (i *Invitation) Check(secret, key pki.Pin, now int64) error {
	remedy := "create a new one with `nekoq cluster invite` on an existing node"
	switch {
	case i.Node == "" || subtle.ConstantTimeCompare(i.Secret[:], secret[:]) != 1:
		return errs.New(errs.Unauthenticated, "unknown join token: it was replaced, has expired or belongs to another cluster; %s", remedy)
	case i.Expires <= now:
		return errs.New(errs.Unauthenticated, "the join token for node %s expired at %s; %s",
			i.Node, time.Unix(0, i.Expires).UTC().Format(time.RFC3339), remedy)
	case !i.Used.IsZero() && i.Used != key:
		return errs.New(errs.Unauthenticated, "the join token for node %s was already used and is valid only once; %s", i.Node, remedy)
	}
	return nil
}

// Name returns the invitation's ID in hex, for display.
func (i *Invitation) Name() string { return hex.EncodeToString(i.ID[:]) }
