package trust

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"nekoq/services/clock"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/identity"
	"nekoq/services/peer/internal/table"
	"nekoq/services/pki"
	"nekoq/services/record"
	"nekoq/services/seal"
)

// firstStartFile holds a FirstStart until the replicated state has its content.
const firstStartFile = "first-start.json"

// InvitationLife is the default lifetime of a join token.
const InvitationLife = 24 * time.Hour

// FirstStart holds the data that a new cluster's first leader stores in the replicated state.
type FirstStart struct {
	// Invitations holds encoded invitation rows.
	Invitations [][]byte `json:"invitations"`
	// RootToken is the ID of the root user's token, and RootHash the hash of its secret.
	RootToken string `json:"root_token"`
	RootHash  []byte `json:"root_hash"`
	// KeepSessions keeps the logins of a restored state valid, along with its CA.
	KeepSessions bool `json:"keep_sessions,omitempty"`
}

// Founder initializes a new cluster in the data directory of its first node.
type Founder struct {
	DataDir string
	NodeID  string
	// Address is the host:port at which other nodes reach this node.
	Address string
	// Others lists the IDs of the other initial nodes.
	Others []string
	// RootToken and RootHash are copied to FirstStart.
	RootToken string
	RootHash  []byte
	Now       time.Time
	// Authority is an externally issued CA for the cluster. If nil, a CA is generated, unless
	// KeepAuthorities has left some.
	Authority *pki.Authority

	authEnabled bool // keeps authentication on without a RootToken; set by Refound
	byHand      bool // set by Found
}

// SignsByHand reports whether the cluster that Found has created needs manually signed certificates.
func (f *Founder) SignsByHand() bool { return f.byHand }

// Invited is an invited node and its join token.
type Invited struct {
	Node  string `json:"node"`
	Token string `json:"token"`
}

// Check returns an error if the data directory already belongs to a node, or has kept a CA that Authority would replace.
func (f *Founder) Check() error {
	if f.Authority != nil && isFileOrNonEmptyDir(f.keptPath()) {
		return errs.New(errs.Conflict, "the restore into %s has kept the original's CA; omit --ca-cert, or delete %s to use another CA",
			f.DataDir, f.keptPath())
	}
	return checkUnused(f.DataDir)
}

// Found initializes the cluster: it writes the CA, the cluster key and invitations for the other nodes.
// The node can then be started. A LocalSwitch directory keeps its data and its cluster keys.
func (f *Founder) Found() (cluster string, invited []Invited, err error) {
	if err := f.Check(); err != nil {
		return "", nil, err
	}
	dir := filepath.Join(f.DataDir, Folder)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", nil, errs.DataFile(dir, err, "")
	}
	keys, err := seal.Load(filepath.Join(dir, seal.FileName))
	if errors.Is(err, fs.ErrNotExist) {
		keys = seal.NewKeyring(seal.NewKey())
		err = keys.Save(filepath.Join(dir, seal.FileName))
	}
	if err != nil {
		return "", nil, errs.DataFile(filepath.Join(dir, seal.FileName), err, "")
	}

	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	cluster = hex.EncodeToString(id[:])
	t, kept, err := f.authorities(cluster, keys)
	if err != nil {
		return "", nil, err
	}
	f.byHand = SignsByHand(t)
	t.Phase, t.Key = table.Secure, SealingKey(keys)
	t.Identities = t.Identities || f.RootToken != "" || f.authEnabled
	if len(f.Others) > 0 {
		t.First = uint64(len(f.Others) + 1)
	}

	first := FirstStart{RootToken: f.RootToken, RootHash: f.RootHash, KeepSessions: kept}
	for _, node := range f.Others {
		token, i, err := NewInvitation(TokenPin(cluster, t), node, f.Now.Add(InvitationLife), f.Address)
		if err != nil {
			return "", nil, err
		}
		invited = append(invited, Invited{Node: node, Token: token})
		first.Invitations = append(first.Invitations, record.Encode(&i))
	}

	k := &Keeper{deps: Deps{NodeID: f.NodeID, Folder: dir, Keys: keys, Clock: clock.System()}}
	snap, err := k.newSnapshot(cluster, t)
	if err == nil {
		err = errors.Join(saveTrust(dir, snap), os.RemoveAll(filepath.Join(dir, signedFile)),
			datafile.SaveJSON(filepath.Join(dir, firstStartFile), first))
	}
	if err != nil {
		return "", nil, err
	}
	if _, err := identity.Open(f.DataDir, f.NodeID); err != nil { // written last, since it marks the directory as a node's
		return "", nil, err
	}
	return cluster, invited, os.RemoveAll(f.keptPath())
}

// Refound turns a node of a secure cluster into the first node of a new cluster. Its Raft log and
// identity must already be removed. The new cluster gets its own CA, so that nodes of the old one cannot
// connect. For an insecure node it does nothing.
func (f *Founder) Refound() error {
	var stored storedTrust
	path := filepath.Join(f.DataDir, Folder, trustFile)
	err := datafile.LoadJSON(path, &stored)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	t, derr := record.Decode[table.Trust](stored.Trust)
	if err = errors.Join(err, derr); err != nil {
		return errs.DataFile(path, err, "copy it from another node; it is the same on all nodes")
	}
	f.authEnabled = t.Identities
	_, _, err = f.Found()
	return err
}

// NewAuthority returns a CA in its stored form, with its private key encrypted by the newest cluster key.
// signer is an externally issued CA, or nil to generate one.
func NewAuthority(cluster string, signer *pki.Authority, keys *seal.Keyring, now time.Time) (a table.Authority, pin pki.Pin, err error) {
	if signer == nil {
		if signer, err = pki.NewAuthority(cluster, now); err != nil {
			return a, pin, err
		}
	}

	a = table.Authority{Certificate: signer.Certificate.Raw}
	for _, c := range signer.Chain {
		a.Chain = append(a.Chain, c.Raw...)
	}
	if !signer.HasKey() {
		return a, signer.Pin(), nil
	}

	key, err := signer.Key()
	if err == nil {
		a.Key, err = keys.Seal(caKeyPurpose(cluster), key)
	}
	return a, signer.Pin(), err
}

// TokenPin returns the pin by which a joining node recognizes the cluster. An offline CA may also sign
// for other clusters, so its pin is bound to the cluster ID.
func TokenPin(cluster string, t table.Trust) pki.Pin {
	if SignsByHand(t) {
		return bindPin(t.Signer, cluster)
	}
	return t.Signer
}

func bindPin(authority pki.Pin, cluster string) pki.Pin {
	return sha256.Sum256(append(authority[:], cluster...))
}

// NewInvitation creates an invitation for a node, and its join token. members are the addresses to put in the token.
func NewInvitation(authority pki.Pin, node string, expires time.Time, members ...string) (token string, i table.Invitation, err error) {
	t := pki.NewJoinToken(authority, members...)
	if token, err = t.Format(); err != nil {
		return "", i, fmt.Errorf("the join token for %s: %w", node, err)
	}
	return token, table.Invitation{ID: t.ID, Secret: t.SecretHash(), Node: node, Expires: expires.UnixNano()}, nil
}

// FirstStart returns the initial data that has yet to be stored in the replicated state, or nil if there is none.
func (k *Keeper) FirstStart() (*FirstStart, error) {
	path := filepath.Join(k.deps.Folder, firstStartFile)
	var f FirstStart
	err := datafile.LoadJSON(path, &f)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, errs.DataFile(path, err, "remove the data directory and create the cluster again")
	}
	return &f, nil
}

// EndFirstStart deletes the initial data. Call it once the replicated state has that data.
func (k *Keeper) EndFirstStart() error {
	if err := os.Remove(filepath.Join(k.deps.Folder, firstStartFile)); err != nil {
		return err
	}
	return datafile.SyncDir(k.deps.Folder)
}
