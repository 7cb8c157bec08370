package trust

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/pki"
	"nekoq/services/seal"
)

// ensureCertificate sets the node certificate in snap. It issues a new one if the CA key is available.
// Otherwise it uses the installed or the previous certificate, even an expired one: between members,
// expiry causes only a warning.
func (k *Keeper) ensureCertificate(snap *snapshot) error {
	key, err := loadOrCreateKey(k.deps.Folder, keyFile)
	if err != nil {
		return err
	}
	prev := k.readOwnCertificate()
	isTrusted := prev != nil && !snap.bundle.IssuerOf(prev).IsZero()

	switch {
	case snap.signer != nil:
		err := k.signOwnCertificate(snap, key, prev)
		if err == nil || snap.nodeCert != nil || !isTrusted {
			return err
		}
		// Keep the previous certificate, so that the node can start on a full disk.
		k.deps.Logger.Warn("cannot renew this node's certificate", "error", err, "valid_until", prev.NotAfter)
		snap.setNodeCert(newPair(prev, key))
	case snap.installed.node != nil:
		snap.setNodeCert(snap.installed.node)
	case isTrusted:
		k.deps.Logger.Warn("cannot renew this node's certificate", "reason", k.noSignerReason(snap), "valid_until", prev.NotAfter)
		snap.setNodeCert(newPair(prev, key))
	default:
		return errs.New(errs.FailedPrecond, "node %s has no certificate and cannot issue one: %s", k.deps.NodeID, k.noSignerReason(snap))
	}
	return nil
}

// readOwnCertificate returns the last certificate that this node issued to itself, or nil.
func (k *Keeper) readOwnCertificate() *x509.Certificate {
	path := filepath.Join(k.deps.Folder, certificateFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	var found []*x509.Certificate
	if err == nil {
		found, err = pki.DecodeCertificates(text)
	}
	if err != nil {
		k.deps.Logger.Warn("cannot read this node's previous certificate; its certificate numbering restarts", "file", path, "error", err)
		return nil
	}
	return found[0]
}

// signOwnCertificate issues and stores a node certificate whose number is one higher than that of prev.
func (k *Keeper) signOwnCertificate(snap *snapshot, key *ecdsa.PrivateKey, prev *x509.Certificate) error {
	order := pki.Order{Holder: k.nodeHolder(snap)}
	if prev != nil {
		order.Number = pki.NumberOf(prev) + 1
	}
	c, err := snap.signer.Sign(&key.PublicKey, order, k.deps.Clock.Now())
	if err != nil {
		return err
	}

	path := filepath.Join(k.deps.Folder, certificateFile)
	if err := datafile.Replace(path, pki.EncodeCertificates(c)); err != nil {
		return errs.DataFile(path, err, "")
	}
	snap.setNodeCert(newPair(c, key))
	return nil
}

// noSignerReason explains why this node cannot sign certificates, and gives the remedy.
func (k *Keeper) noSignerReason(snap *snapshot) string {
	switch {
	case len(snap.bundle) == 0:
		return "this cluster has no certificates: it was neither created by nekoq cluster init nor secured by nekoq cluster secure"
	case snap.signerIsOffline():
		return "the CA key is kept outside the cluster. To give the node its certificates, " + HowToSign
	}
	return filepath.Join(k.deps.Folder, seal.FileName) + " lacks the cluster key " + snap.trust.Key +
		", which decrypts the CA key. Add it to the keys in that file, one per line, or copy the file from another node"
}

// nodeHolder returns this node's certificate identity in the cluster of snap.
func (k *Keeper) nodeHolder(snap *snapshot) pki.Holder {
	holder := k.holder
	holder.Cluster = snap.ClusterID
	return holder
}

func (snap *snapshot) setNodeCert(c *tls.Certificate) {
	snap.nodeCert, snap.issuer = c, snap.bundle.IssuerOf(c.Leaf)
}

func newPair(c *x509.Certificate, key *ecdsa.PrivateKey) *tls.Certificate {
	return &tls.Certificate{Certificate: [][]byte{c.Raw}, PrivateKey: key, Leaf: c}
}

// appendChain adds the CA chain to a listener certificate, because clients may trust only their organisation's root.
func appendChain(c *tls.Certificate, chain []*x509.Certificate) {
	for _, ca := range chain {
		c.Certificate = append(c.Certificate, ca.Raw)
	}
}

// Renew reissues the node certificate outside the first two thirds of its lifetime, or picks up a newly installed one.
func (k *Keeper) Renew() error {
	k.mu.Lock()
	defer k.mu.Unlock()

	snap, now := *k.current.Load(), k.deps.Clock.Now()
	if c := snap.nodeCert; c == nil || snap.signer == nil || (now.After(c.Leaf.NotBefore) && now.Sub(c.Leaf.NotBefore) < pki.Before+pki.RenewAfter) {
		return k.reloadInstalled()
	}

	if err := k.ensureCertificate(&snap); err != nil {
		return err
	}
	k.publish(&snap)
	return nil
}

// IssueDoor issues a certificate with a new key for this node's client listeners. names are the host
// names and IP addresses by which clients reach the node. The certificate is valid for 90 days: call
// again after 60, when an address changes, and after Changed fires. With an offline CA, it returns the
// installed certificate.
func (k *Keeper) IssueDoor(_ context.Context, names []string) (*tls.Certificate, error) {
	snap, now := k.current.Load(), k.deps.Clock.Now()
	if c := snap.installed.listener; c != nil && (snap.listenerSigner == nil || (snap.oldestCAIsExternal() && now.Before(c.Leaf.NotAfter))) {
		return c, nil
	}
	if snap.listenerSigner == nil {
		return nil, errs.New(errs.FailedPrecond, "%s", k.noSignerReason(snap))
	}

	key, err := pki.NewKey()
	if err != nil {
		return nil, err
	}
	holder := pki.Holder{Cluster: snap.ClusterID, Role: pki.Door, Name: k.deps.NodeID}
	c, err := snap.listenerSigner.Sign(&key.PublicKey, pki.Order{Holder: holder, Names: names}, now)
	if err != nil {
		return nil, err
	}

	pair := newPair(c, key)
	appendChain(pair, snap.listenerSigner.Chain)
	return pair, nil
}

// oldestCAIsExternal reports whether the oldest CA, which all clients trust, was issued externally.
func (snap *snapshot) oldestCAIsExternal() bool { return len(snap.trust.Authorities[0].Chain) > 0 }

// IssueUser issues a client certificate for a user's public key. created is pki.Holder.Created. A
// lifetime of 0 means 90 days.
func (k *Keeper) IssueUser(name string, created uint64, key *ecdsa.PublicKey, lifetime time.Duration) (*x509.Certificate, error) {
	snap := k.current.Load()
	if snap.signerIsOffline() {
		return nil, errs.New(errs.FailedPrecond,
			"the CA key is kept outside the cluster; have that CA issue a client certificate with CN=%s", name)
	}
	if snap.signer == nil {
		return nil, errs.New(errs.FailedPrecond, "%s", k.noSignerReason(snap))
	}

	holder := pki.Holder{Cluster: snap.ClusterID, Role: pki.User, Name: name, Created: created}
	return snap.signer.Sign(key, pki.Order{Holder: holder, Life: lifetime}, k.deps.Clock.Now())
}
