// Package certs manages a node's certificates: the one for other nodes, the one for clients, and those that it
// issues to users. It also reports when they need an operator's attention.
package certs

import (
	"context"
	"log/slog"
	"path/filepath"
	"sync/atomic"

	"nekoq/configs"
	"nekoq/services/access"
	"nekoq/services/clock"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
	"nekoq/services/peer/trust"
	"nekoq/services/seal"
)

// Manager holds the certificates of one node. It is safe for concurrent use.
type Manager struct {
	// TLS configures the client listeners. It has no certificate before StartTLS.
	TLS *tlsdoor.Keeper

	cfg     *configs.Config
	cluster bool
	access  *access.Service
	clock   clock.Clock
	log     *slog.Logger
	trust   atomic.Pointer[trust.Keeper] // set by OpenTrust
}

// New returns a Manager that has loaded nothing yet.
func New(cfg *configs.Config, users *access.Service, c clock.Clock, log *slog.Logger) *Manager {
	m := &Manager{cfg: cfg, cluster: cfg.Mode == configs.ModeCluster, access: users, clock: c, log: log}
	m.TLS = tlsdoor.New(cfg.TLS, tlsdoor.Deps{
		Secure: func() bool { return m.cluster && !cfg.Insecure }, Names: cfg.OwnNames(), Clock: c, Logger: log,
	})
	return m
}

// OpenTrust loads the cluster's CA and the node certificate. A cluster node must call it before the other methods.
// In an insecure cluster the keeper is empty.
func (m *Manager) OpenTrust(dataDir string, keys *seal.Keyring) (*trust.Keeper, error) {
	dir := filepath.Join(dataDir, trust.Folder)
	k, err := trust.Open(trust.Deps{NodeID: m.cfg.Node.ID, Folder: dir, Keys: keys, Clock: m.clock, Logger: m.log})
	if err != nil {
		return nil, err
	}

	switch {
	case k.Founded() && m.cfg.Insecure:
		m.log.Warn("insecure = true: client listeners do not require TLS, although the nodes use it between them; " +
			"remove the setting once all clients use TLS")
	case k.Founded():
	case !m.cfg.Insecure && k.HasNodeKey() && len(keys.Keys()) > 0:
		return nil, errs.New(errs.FailedPrecond, "%s has node keys but no trust.json: "+
			"copy that file from another node, or finish `nekoq cluster join`", dir)
	case !m.cfg.Insecure:
		return nil, errs.New(errs.FailedPrecond, "data directory %s does not belong to a cluster yet: "+
			"create one with `nekoq cluster init`, or join one with `nekoq cluster join TOKEN`. "+
			"To start a test cluster without certificates, use --insecure", dataDir)
	default:
		m.log.Warn("INSECURE: authentication and TLS are disabled; anyone who can reach this node's ports has full access. " +
			"Use this only for tests, or run `nekoq cluster secure`")
	}
	if k.Trust().Identities {
		m.access.Insist()
	}

	m.trust.Store(k)
	return k, nil
}

// Insecure reports whether the node belongs to a cluster without certificates.
func (m *Manager) Insecure() bool { return m.cluster && !m.trust.Load().Secured() }

// StartTLS loads or issues the server certificate of the client listeners.
func (m *Manager) StartTLS(ctx context.Context, dataDir string) error {
	authority, err := m.authority(dataDir)
	if err != nil {
		return err
	}
	return m.TLS.Start(ctx, authority)
}

// authority returns the CA that issues the server certificate, or nil if the operator provides the certificate.
func (m *Manager) authority(dataDir string) (tlsdoor.Authority, error) {
	if !m.TLS.NeedsAuthority() {
		return nil, nil
	}
	if k := m.trust.Load(); m.cluster && k.Founded() {
		return k, nil
	}
	if m.cluster {
		return nil, errs.New(errs.FailedPrecond, "tls.cert_file: this cluster has no CA to issue a server certificate: "+
			"set tls.cert_file and tls.key_file, or disable TLS")
	}

	dir := filepath.Join(dataDir, "tls")
	own, isNew, err := tlsdoor.OpenOwn(dir, m.clock)
	if err != nil {
		return nil, err
	}
	text := "TLS: clients must trust this server's CA certificate"
	if isNew {
		text = "TLS: created a CA for this server; clients must trust its certificate"
	}
	m.log.Info(text, "file", filepath.Join(dir, tlsdoor.OwnFile), "such_as", "curl --cacert FILE, nekoq --ca FILE")
	return own, nil
}
