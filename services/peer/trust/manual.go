package trust

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"nekoq/services/clock"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/identity"
	"nekoq/services/peer/internal/table"
	"nekoq/services/pki"
	"nekoq/services/seal"
)

// With an offline CA, whose key stays outside the cluster, certificates are signed manually ("by hand").
// An Applicant creates the requests and installs the certificates in the secrets directory, where the
// node's Keeper finds them.
const (
	signedFile      = "signed.pem" // the node certificate, then the listener certificate if there is one
	listenerKeyFile = "doors.key"
)

// HowToSign tells an operator how a node gets manually signed certificates.
const HowToSign = "run `nekoq cluster csr` on its machine, `nekoq cluster sign` where the CA key is kept, and `nekoq cluster install` on its machine"

// installedCerts is the content of signedFile. A certificate is nil if the file has no usable one.
type installedCerts struct {
	text           []byte
	node, listener *tls.Certificate
}

// SignsByHand reports whether the signing CA is offline, so that certificates are signed manually.
func (k *Keeper) SignsByHand() bool { return k.current.Load().signerIsOffline() }

func (snap *snapshot) signerIsOffline() bool { return snap.offlineChains[snap.trust.Signer] != nil }

// AwaitsCertificate reports whether the signing CA is offline and has not signed this node's certificate yet.
func (k *Keeper) AwaitsCertificate() bool {
	snap := k.current.Load()
	return snap.signerIsOffline() && snap.issuer != snap.trust.Signer
}

// SignsByHand is Keeper.SignsByHand for the replicated configuration t, which a Keeper may not have applied yet.
func SignsByHand(t table.Trust) bool {
	return slices.ContainsFunc(t.Authorities, func(a table.Authority) bool { return a.IsOutside() && pinOf(a) == t.Signer })
}

// readInstalled reads the manually signed certificates. A missing file is not an error.
func (k *Keeper) readInstalled(snap *snapshot) (installedCerts, error) {
	if len(snap.offlineChains) == 0 {
		return installedCerts{}, nil
	}

	path := filepath.Join(k.deps.Folder, signedFile)
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return installedCerts{}, nil
	case err != nil:
		return installedCerts{}, errs.DataFile(path, err, "the user who runs the node must own it")
	case bytes.Equal(text, snap.installed.text):
		return snap.installed, nil
	}

	installed, err := k.parseInstalled(snap, text)
	if err != nil {
		return installedCerts{}, errs.New(errs.FailedPrecond, "%s cannot be used: %v. To give the node new certificates, %s",
			path, err, HowToSign)
	}
	return installed, nil
}

// parseInstalled finds the node and listener certificates in text by their keys, and checks the node
// certificate's identity and issuer. It ignores validity periods.
func (k *Keeper) parseInstalled(snap *snapshot, text []byte) (out installedCerts, err error) {
	certs, err := pki.DecodeCertificates(text)
	if err != nil {
		return out, err
	}
	if out.node, err = k.findPair(certs, keyFile); err != nil {
		return out, err
	}
	if out.listener, err = k.findPair(certs, listenerKeyFile); err != nil {
		return out, err
	}

	if out.node == nil {
		return out, fmt.Errorf("none of the certificates is for the key of node %s; the first is for %s", k.deps.NodeID, certs[0].Subject)
	}
	want := k.nodeHolder(snap)
	if got, _ := pki.HolderOf(out.node.Leaf); got.Cluster != want.Cluster || got.Name != want.Name || got.Incarnation != want.Incarnation {
		return out, fmt.Errorf("the node certificate lacks the URI %s; the CA must copy the subject alternative names from the request", want)
	}

	chain := snap.offlineChains[snap.bundle.IssuerOf(out.node.Leaf)]
	if chain == nil {
		return out, fmt.Errorf("it was signed by %s with %s; it must be signed by the CA that `nekoq cluster ca show` lists, with SHA-256 or stronger",
			out.node.Leaf.Issuer, out.node.Leaf.SignatureAlgorithm)
	}
	if out.listener != nil {
		appendChain(out.listener, chain)
	}
	out.text = text
	return out, nil
}

// findPair returns the private key in file together with its certificate, or nil if certs has none for it.
func (k *Keeper) findPair(certs pki.Bundle, file string) (*tls.Certificate, error) {
	key, err := loadOrCreateKey(k.deps.Folder, file)
	if err != nil {
		return nil, err
	}
	pin, err := pki.PinOfKey(&key.PublicKey)
	if c := certs.ByPin(pin); c != nil {
		return newPair(c, key), nil
	}
	return nil, err
}

// reloadInstalled picks up certificates that were installed while the node runs. The caller must hold k.mu.
func (k *Keeper) reloadInstalled() error {
	snap := *k.current.Load()
	installed, err := k.readInstalled(&snap)
	if err != nil || installed.node == nil || installed.node == snap.installed.node {
		return err
	}

	snap.installed = installed
	if snap.signerIsOffline() {
		snap.setNodeCert(installed.node)
		k.deps.Logger.Info("this node has a new certificate", "until", installed.node.Leaf.NotAfter)
	}
	k.publish(&snap)
	return nil
}

// Applicant requests and installs the certificates of a node whose cluster has an offline CA. It works on
// the data directory, whether or not the node is running.
type Applicant struct{ keeper *Keeper }

// OpenApplicant reads a node's data directory. It fails unless the cluster uses manual signing.
func OpenApplicant(dataDir, nodeID string, c clock.Clock) (*Applicant, error) {
	k, err := Open(Deps{NodeID: nodeID, Folder: filepath.Join(dataDir, Folder), Keys: seal.NewKeyring(), Clock: c})
	if err != nil {
		return nil, err
	}
	if !k.Founded() || !isFileOrNonEmptyDir(filepath.Join(dataDir, identity.FileName)) {
		return nil, errs.New(errs.FailedPrecond,
			"%s is not the data directory of a node in a secure cluster; specify one with --data-dir", dataDir)
	}
	if !k.SignsByHand() {
		return nil, errs.New(errs.FailedPrecond,
			"node %s issues its own certificates; enable manual signing with `nekoq cluster ca rotate --sign-by-hand`", nodeID)
	}

	id, err := identity.Open(dataDir, nodeID)
	if err != nil {
		return nil, err
	}
	k.holder = pki.Holder{Role: pki.Node, Name: nodeID, Incarnation: id.Get().Incarnation, Joined: id.Get().Joined}
	return &Applicant{k}, nil
}

// RequestNode returns a PEM request for the node certificate, which other nodes see.
func (a *Applicant) RequestNode() ([]byte, error) {
	return a.request(keyFile, pki.Order{Holder: a.keeper.nodeHolder(a.keeper.current.Load())})
}

// RequestDoors returns a PEM request for the listener certificate, which clients see. names are the host
// names and IP addresses by which they reach the node.
func (a *Applicant) RequestDoors(names []string) ([]byte, error) {
	holder := pki.Holder{Cluster: a.keeper.ClusterID(), Role: pki.Door, Name: a.keeper.deps.NodeID}
	return a.request(listenerKeyFile, pki.Order{Holder: holder, Names: names})
}

// InstalledNames returns the names in the installed listener certificate, or nil if there is none.
func (a *Applicant) InstalledNames() []string {
	installed, _ := a.keeper.readInstalled(a.keeper.current.Load()) // treat a damaged file as empty
	if installed.listener == nil {
		return nil
	}
	return pki.NamesOf(installed.listener.Leaf)
}

func (a *Applicant) request(file string, order pki.Order) ([]byte, error) {
	key, err := loadOrCreateKey(a.keeper.deps.Folder, file)
	if err != nil {
		return nil, err
	}
	return pki.EncodeRequest(key, order)
}

// Install validates PEM certificates, and stores and returns those of this node and its listeners. On an
// error nothing changes. listenerHost is the host advertised to clients, or "" if the listeners need no
// certificate.
func (a *Applicant) Install(text []byte, listenerHost string) ([]*x509.Certificate, error) {
	k, snap := a.keeper, a.keeper.current.Load()
	installed, err := k.parseInstalled(snap, text)
	if err == nil {
		err = installed.validate(snap, listenerHost, k.deps.Clock.Now())
	}
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "nothing was installed: %v", err)
	}

	kept := []*x509.Certificate{installed.node.Leaf}
	if listenerHost != "" {
		kept = append(kept, installed.listener.Leaf)
	}
	path := filepath.Join(k.deps.Folder, signedFile)
	if err := datafile.Replace(path, pki.EncodeCertificates(kept...)); err != nil {
		return nil, errs.DataFile(path, err, "")
	}
	return kept, nil
}

// validate rejects certificates that joining nodes or clients would not accept now.
func (c *installedCerts) validate(snap *snapshot, listenerHost string, now time.Time) error {
	if snap.bundle.IssuerOf(c.node.Leaf) != snap.trust.Signer {
		return fmt.Errorf("it was signed by %s, which the cluster is replacing with %s",
			c.node.Leaf.Issuer, snap.bundle.ByPin(snap.trust.Signer).Subject)
	}
	if err := checkValidity(c.node.Leaf, now); err != nil || listenerHost == "" {
		return err
	}

	if c.listener == nil {
		return errors.New("the listener certificate is missing; install both certificates together, or set tls.cert_file")
	}
	err := pki.VerifyChain(c.listener.Leaf, snap.offlineChains[snap.trust.Signer], x509.ExtKeyUsageServerAuth, now)
	if err == nil {
		err = c.listener.Leaf.VerifyHostname(listenerHost)
	}
	if err != nil {
		return fmt.Errorf("clients would reject the listener certificate: %w", err)
	}
	return nil
}
