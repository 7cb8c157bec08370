// Package trust authenticates the nodes of a secure cluster to each other. It manages a node's key and
// certificate, the trusted certificate authorities (CAs), and TLS between nodes.
//
// A Keeper owns the directory DATA/secrets, except for the cluster keys, which belong to package seal. It
// stores a copy of the replicated trust configuration there, so that a node can reissue its own
// certificate at each start without contacting others: a cluster that was off for a year still starts.
// Founder and Joiner initialize the directory (`nekoq cluster init` and `join`). With an offline CA,
// whose key stays outside the cluster, an Applicant installs the certificates.
//
// A Keeper is safe for concurrent use. services/peer authenticates nodes with it, the client listeners
// get their certificates from it, and the CLI uses it to create clusters.
package trust

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/services/clock"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/table"
	"nekoq/services/pki"
	"nekoq/services/record"
	"nekoq/services/seal"
)

// The secrets directory and its files, apart from the cluster keys.
const (
	Folder          = "secrets" // relative to the data directory
	AuthorityFile   = "ca.pem"  // the trusted CAs, for clients
	trustFile       = "trust.json"
	keyFile         = "node.key"
	certificateFile = "node.pem"
)

// Deps holds the dependencies of a Keeper.
type Deps struct {
	NodeID string
	// Folder is the directory DATA/secrets. If it is empty, the Keeper has no files.
	Folder string
	// Keys holds the cluster keys, which encrypt the CAs' private keys.
	Keys   *seal.Keyring
	Clock  clock.Clock
	Logger *slog.Logger
}

// Keeper manages one node's certificates and trusted CAs. In an insecure cluster it is empty until the
// cluster is secured.
type Keeper struct {
	deps    Deps
	mu      sync.Mutex // serializes changes
	holder  pki.Holder // the identity in this node's certificates; set by Begin
	current atomic.Pointer[snapshot]
}

// snapshot is the state of a Keeper at one time. It is immutable once published.
type snapshot struct {
	listenerSigner *pki.Authority         // signs listener certificates; nil if no CA key is available
	offlineChains  map[pki.Pin]pki.Bundle // the chain of each offline CA
	installed      installedCerts         // certificates signed by an offline CA

	storedTrust
	trust    table.Trust
	bundle   pki.Bundle
	roots    *x509.CertPool
	signer   *pki.Authority   // nil if the CA is offline, or the cluster key that decrypts it is missing
	nodeCert *tls.Certificate // nil before Begin, and in an insecure cluster
	issuer   pki.Pin          // the CA that signed nodeCert
	changed  chan struct{}    // closed when this snapshot is replaced
}

// storedTrust is the content of trust.json.
type storedTrust struct {
	ClusterID string `json:"cluster_id"`
	// Trust is the encoded table.Trust row.
	Trust []byte `json:"trust"`
}

// Open reads the secrets directory. Without a trust.json, the Keeper is empty.
func Open(d Deps) (*Keeper, error) {
	k := &Keeper{deps: d}
	k.current.Store(&snapshot{changed: make(chan struct{})})
	if d.Folder == "" {
		return k, nil
	}

	var stored storedTrust
	path := filepath.Join(d.Folder, trustFile)
	err := datafile.LoadJSON(path, &stored)
	if errors.Is(err, fs.ErrNotExist) {
		return k, nil
	}
	t, derr := record.Decode[table.Trust](stored.Trust)
	if err = errors.Join(err, derr); err != nil {
		return nil, errs.DataFile(path, err, "copy it from another node; it is the same on all nodes")
	}
	next, err := k.newSnapshot(stored.ClusterID, t)
	if err != nil {
		return nil, errs.DataFile(path, err, "copy it from another node; it is the same on all nodes")
	}
	k.current.Store(next)
	return k, nil
}

// ClusterOf returns the cluster ID in a data directory's trust.json, or "" if it cannot be read.
func ClusterOf(dataDir string) string {
	var stored storedTrust
	if datafile.LoadJSON(filepath.Join(dataDir, Folder, trustFile), &stored) != nil {
		return ""
	}
	return stored.ClusterID
}

// newSnapshot parses and decrypts the CAs of t. It does not set the node certificate.
func (k *Keeper) newSnapshot(cluster string, t table.Trust) (*snapshot, error) {
	snap := &snapshot{
		storedTrust:   storedTrust{ClusterID: cluster, Trust: record.Encode(&t)},
		trust:         t,
		offlineChains: map[pki.Pin]pki.Bundle{},
		changed:       make(chan struct{}),
	}
	for _, a := range t.Authorities {
		c, err := x509.ParseCertificate(a.Certificate)
		if err != nil {
			return nil, err
		}
		snap.bundle = append(snap.bundle, c)

		if a.IsOutside() {
			if snap.offlineChains[pki.PinOf(c)], err = x509.ParseCertificates(a.Chain); err != nil {
				return nil, err
			}
			continue
		}
		authority, err := k.openAuthority(cluster, c, &a)
		if errors.Is(err, seal.ErrNoKey) {
			continue
		}
		if err != nil {
			return nil, err
		}

		signs := pki.PinOf(c) == t.Signer
		if signs {
			snap.signer = authority
		}
		if snap.listenerSigner == nil || (signs && takesOverListeners(&a, snap.listenerSigner, k.deps.Clock.Now())) {
			snap.listenerSigner = authority
		}
	}
	snap.roots = snap.bundle.Pool()
	return snap, nil
}

// takesOverListeners reports whether the signing CA replaces old as the issuer of listener certificates.
// Clients may trust only the oldest CA, so that one issues them until it is retired or expires. Between two
// externally issued CAs the switch is immediate, because clients trust the organisation's root.
func takesOverListeners(signer *table.Authority, old *pki.Authority, now time.Time) bool {
	bothExternal := len(old.Chain) > 0 && len(signer.Chain) > 0
	return bothExternal || now.After(old.Certificate.NotAfter)
}

// caKeyPurpose returns the purpose string under which a cluster's CA keys are encrypted.
func caKeyPurpose(cluster string) string { return "authority/" + cluster }

// Begin issues a new node certificate, and is called at each start. incarnation and joined come from the
// node's identity. An empty Keeper saves them until the cluster is secured.
func (k *Keeper) Begin(incarnation string, joined uint64) error {
	k.mu.Lock()
	defer k.mu.Unlock()

	k.holder = pki.Holder{Role: pki.Node, Name: k.deps.NodeID, Incarnation: incarnation, Joined: joined}
	snap := *k.current.Load()
	if len(snap.bundle) == 0 {
		return nil
	}
	if err := k.activateKey(snap.trust.Key); err != nil && !errors.Is(err, seal.ErrNoKey) {
		return err
	}

	// A damaged file of installed certificates is fatal only if the node has no other certificate.
	// Otherwise Renew reports it.
	var installedErr error
	snap.installed, installedErr = k.readInstalled(&snap)
	if err := k.ensureCertificate(&snap); err != nil {
		return cmp.Or(installedErr, err)
	}
	k.publish(&snap)
	return nil
}

// activateKey selects the cluster key with the given ID for encryption.
func (k *Keeper) activateKey(id string) error {
	if id == "" || id == SealingKey(k.deps.Keys) {
		return nil
	}
	if err := k.deps.Keys.Use(id); err != nil {
		return err
	}
	return k.saveKeys()
}

// saveKeys writes the cluster keys to their file. Keys that come from the settings have no file.
func (k *Keeper) saveKeys() error {
	path := k.deps.Keys.Path()
	if path == "" {
		return nil
	}
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), k.deps.Keys.Save(path)); err != nil {
		return errs.DataFile(path, err, "")
	}
	return nil
}

// publish makes next the current snapshot and signals Changed. The caller must hold k.mu.
func (k *Keeper) publish(next *snapshot) {
	next.changed = make(chan struct{})
	close(k.current.Swap(next).changed)
}

func (k *Keeper) openAuthority(cluster string, c *x509.Certificate, stored *table.Authority) (*pki.Authority, error) {
	key, err := k.deps.Keys.Open(caKeyPurpose(cluster), stored.Key)
	if err != nil {
		return nil, err
	}
	authority, err := pki.OpenAuthority(c, key)
	if err == nil {
		authority.Chain, err = x509.ParseCertificates(stored.Chain)
	}
	return authority, err
}

// loadOrCreateKey reads a private key, generating it if the file does not exist.
func loadOrCreateKey(dir, file string) (*ecdsa.PrivateKey, error) {
	path := filepath.Join(dir, file)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		key, err := pki.NewKey()
		if err != nil {
			return nil, err
		}
		if text, err = pki.EncodeKey(key); err == nil {
			err = errors.Join(os.MkdirAll(dir, 0o700), datafile.Replace(path, text))
		}
		if err != nil {
			return nil, errs.DataFile(path, err, "")
		}
		return key, nil
	}

	var key *ecdsa.PrivateKey
	if err == nil {
		key, err = pki.DecodeKey(text)
	}
	if err != nil && file == listenerKeyFile {
		return nil, errs.DataFile(path, err, "restore it, or delete it and request new certificates")
	}
	if err != nil {
		return nil, errs.DataFile(path, err, "restore it, or remove this node from the cluster and rejoin with an empty data directory")
	}
	return key, nil
}

// Follow applies the replicated trust configuration (CAs, signer, phase and active cluster key), and
// stores a copy for the next start. It reissues the node certificate if the signer changed and its key is
// available.
func (k *Keeper) Follow(cluster string, t table.Trust) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	old := k.current.Load()
	if t.Revision <= old.trust.Revision && old.nodeCert != nil {
		return nil
	}
	next, err := k.newSnapshot(cluster, t)
	if err != nil {
		return err
	}

	next.nodeCert, next.issuer = old.nodeCert, old.issuer
	if c := old.installed.node; c != nil && !next.bundle.IssuerOf(c.Leaf).IsZero() {
		next.installed = old.installed
	}
	if next.nodeCert == nil || (next.signer != nil && next.issuer != t.Signer) {
		if next.signer == nil {
			return errs.New(errs.Unavailable, "the cluster key is not on this node yet").Wrap(seal.ErrNoKey)
		}
		if err := k.ensureCertificate(next); err != nil {
			return err
		}
	}

	if err := saveTrust(k.deps.Folder, next); err != nil {
		return err
	}
	if err := k.activateKey(t.Key); err != nil {
		return err
	}
	k.publish(next)
	return nil
}

// saveTrust writes ca.pem and trust.json.
func saveTrust(dir string, snap *snapshot) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return errs.DataFile(dir, err, "")
	}
	if err := datafile.Replace(filepath.Join(dir, AuthorityFile), pki.EncodeCertificates(snap.bundle...)); err != nil {
		return errs.DataFile(filepath.Join(dir, AuthorityFile), err, "")
	}
	if err := datafile.SaveJSON(filepath.Join(dir, trustFile), snap.storedTrust); err != nil {
		return errs.DataFile(filepath.Join(dir, trustFile), err, "")
	}
	return nil
}

// Secured reports whether this node has a certificate. For the whole cluster, see IsSecure.
func (k *Keeper) Secured() bool { return k.current.Load().nodeCert != nil }

// IsSecure reports whether all nodes have certificates and the cluster key.
func (k *Keeper) IsSecure() bool { return k.current.Load().trust.Phase >= table.Dialling }

// HasNodeKey reports whether the secrets directory has a node key.
func (k *Keeper) HasNodeKey() bool { return isFileOrNonEmptyDir(filepath.Join(k.deps.Folder, keyFile)) }

// Founded reports whether the node has a cluster's trust configuration. It works before Begin.
func (k *Keeper) Founded() bool { return len(k.current.Load().bundle) > 0 }

// ClusterID returns the ID of the cluster to which the certificates belong, or "".
func (k *Keeper) ClusterID() string { return k.current.Load().ClusterID }

// Key returns the pin (hash) of this node's public key, or zero without a certificate.
func (k *Keeper) Key() pki.Pin {
	if snap := k.current.Load(); snap.nodeCert != nil {
		return pki.PinOf(snap.nodeCert.Leaf)
	}
	return pki.Pin{}
}

// Ends returns when this node's certificate expires, or zero without a certificate.
func (k *Keeper) Ends() time.Time {
	if snap := k.current.Load(); snap.nodeCert != nil {
		return snap.nodeCert.Leaf.NotAfter
	}
	return time.Time{}
}

// Keys returns this node's cluster keys.
func (k *Keeper) Keys() *seal.Keyring { return k.deps.Keys }

// Trust returns the trust configuration that this node has applied.
func (k *Keeper) Trust() table.Trust { return k.current.Load().trust }

// Roots returns the trusted CAs for verifying client certificates, or nil if there are none. The same CAs
// sign node certificates, so use pki.HolderOf to identify the holder.
func (k *Keeper) Roots() *x509.CertPool { return k.current.Load().roots }

// Bundle returns the certificates of the trusted CAs, oldest first.
func (k *Keeper) Bundle() []*x509.Certificate { return slices.Clone(k.current.Load().bundle) }

// Changed returns a channel that is closed when Roots or the signing CA changes. Get it before calling
// Roots, and again after it was closed.
func (k *Keeper) Changed() <-chan struct{} { return k.current.Load().changed }
