// Package tlsdoor provides TLS for the client-facing listeners: the server certificate, handshakes, and
// the mapping of client certificates to users.
//
// A [Keeper] either loads the certificate from files and reloads it when they change, or obtains it from
// an [Authority] and renews it before it expires. Package server creates and runs the Keeper, and
// services/doors uses it to wrap listeners.
package tlsdoor

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/wake"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/pki"
)

// Authority is the CA that issues the listeners' certificate if tls.cert_file is not set.
type Authority interface {
	// IssueDoor issues a server certificate for the given host names and IP addresses.
	IssueDoor(ctx context.Context, names []string) (*tls.Certificate, error)
	// Bundle returns the CA certificates that clients should trust.
	Bundle() []*x509.Certificate
	// Changed returns a channel that is closed when the CA changes.
	Changed() <-chan struct{}
}

// Deps holds the dependencies of a Keeper.
type Deps struct {
	// Secure reports whether the node belongs to a secure cluster, whose listeners require TLS by default.
	Secure func() bool
	// Names are the host names and addresses under which clients reach the node.
	Names  []string
	Clock  clock.Clock
	Logger *slog.Logger
}

// Keeper manages the certificate of a node's listeners and verifies client certificates. It is safe for
// concurrent use.
type Keeper struct {
	cfg            Config
	deps           Deps
	log            *slog.Logger
	handshakeSlots chan struct{} // semaphore that limits concurrent handshakes

	authority   Authority // nil unless NeedsAuthority
	certificate atomic.Pointer[tls.Certificate]
	clients     atomic.Pointer[clientTrust]
	reload      chan struct{} // see Reload

	// Only Start and then Run use these fields, so they need no lock.
	certFiles, clientFiles watchedFiles      // certificate and key; client CAs and CRLs
	lastErrors             map[string]string // by topic, to avoid repeating log messages
	caChanged              <-chan struct{}
	nextRenewal            time.Time

	mu      sync.Mutex
	tracked map[*trackedConn]struct{}
}

// New returns a Keeper, which has no certificate until Start.
func New(cfg Config, d Deps) *Keeper {
	slots := cmp.Or(cfg.Handshakes, max(runtime.GOMAXPROCS(0)/2, 1))
	return &Keeper{
		cfg: cfg, deps: d, log: d.Logger, handshakeSlots: make(chan struct{}, slots),
		reload: make(chan struct{}, 1), lastErrors: map[string]string{}, tracked: map[*trackedConn]struct{}{},
		certFiles:   watchedFiles{names: []string{cfg.CertFile, cfg.KeyFile}},
		clientFiles: watchedFiles{names: []string{cfg.ClientCAFile, cfg.ClientCRLFile}},
	}
}

// Mode returns a listener's TLS mode: Off, Optional or Required. A nil Keeper returns Off.
func (k *Keeper) Mode(listenerName string) string {
	if k == nil {
		return Off
	}
	return k.cfg.ModeOf(listenerName, k.deps.Secure())
}

// IsOn reports whether any listener uses TLS.
func (k *Keeper) IsOn() bool {
	for listenerName := range k.cfg.modes() {
		if k.Mode(listenerName) != Off {
			return true
		}
	}
	return false
}

// NeedsAuthority reports whether Start requires an Authority.
func (k *Keeper) NeedsAuthority() bool {
	return k.cfg.CertFile == "" || (k.cfg.ClientName != "" && k.cfg.ClientCAFile == "")
}

// Start loads or requests the certificate, and fails if a configured file is unusable. If the CA cannot
// sign yet, as while a node waits for its cluster, Run retries; handshakes fail until then.
func (k *Keeper) Start(ctx context.Context, a Authority) error {
	if k.NeedsAuthority() {
		k.authority = a
		k.caChanged = a.Changed()
	}
	if err := k.loadClientTrust(); err != nil {
		return err
	}
	if k.cfg.CertFile != "" {
		return k.loadCertificate()
	}
	k.renew(ctx)
	return nil
}

// refreshInterval is how often Run checks the files and the certificate's expiry.
const refreshInterval = time.Second

// Run reloads changed files and renews the certificate until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	tick := k.deps.Clock.NewTicker(refreshInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.reload:
			k.certFiles.invalidate()
			k.clientFiles.invalidate()
			clear(k.lastErrors)
		case <-tick.C():
		}
		k.refresh(ctx)
	}
}

// CheckFiles returns the error for which Run would keep the previous contents of a configured file.
func (k *Keeper) CheckFiles() error {
	if !k.IsOn() {
		return nil
	}
	deps := k.deps
	deps.Logger = slog.New(slog.DiscardHandler)
	trial := New(k.cfg, deps)
	trial.certificate.Store(k.certificate.Load())

	if k.cfg.ClientCAFile != "" {
		if err := trial.loadClientTrust(); err != nil {
			return err
		}
	}
	if k.cfg.CertFile == "" {
		return nil
	}
	return trial.loadCertificate()
}

// Reload makes Run reread all files, even if they appear unchanged.
func (k *Keeper) Reload() {
	wake.Notify(k.reload)
}

func (k *Keeper) refresh(ctx context.Context) {
	if k.certFiles.haveChanged() {
		k.logLoadError("certificate", k.loadCertificate())
	}

	// A new CA must reissue our certificate, and may invalidate client certificates.
	newCA := wake.IsClosed(k.caChanged)
	if newCA {
		k.caChanged = k.authority.Changed()
	}
	if newCA || k.clientFiles.haveChanged() {
		k.logLoadError("clients", k.loadClientTrust())
	}
	if k.cfg.CertFile == "" && (newCA || k.isRenewalDue()) {
		k.renew(ctx)
	}
	k.disconnectInvalidClients()
}

// logLoadError logs err, unless it is nil or repeats the topic's previous error.
func (k *Keeper) logLoadError(topic string, err error) {
	reason := ""
	if err != nil {
		reason = errs.From(err).Message
	}
	if reason != "" && reason != k.lastErrors[topic] {
		k.log.Error("TLS: cannot load a changed file; keeping the previous contents", "reason", reason)
	}
	k.lastErrors[topic] = reason
}

// loadCertificate loads the certificate and key files. An expired certificate does not replace an unexpired one.
func (k *Keeper) loadCertificate() error {
	k.certFiles.recordStats()
	certPEM, err := k.certFiles.read(0, "tls.cert_file")
	if err != nil {
		return err
	}
	keyPEM, err := k.certFiles.read(1, "tls.key_file")
	if err != nil {
		return err
	}
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return errs.New(errs.InvalidArgument, "tls.cert_file = %q and tls.key_file = %q are not a valid certificate and key pair: %s",
			k.cfg.CertFile, k.cfg.KeyFile, strings.TrimPrefix(err.Error(), "tls: ")).Wrap(err)
	}

	old, now := k.certificate.Load(), k.deps.Clock.Now()
	if expired := now.After(pair.Leaf.NotAfter); expired && old != nil && now.Before(old.Leaf.NotAfter) {
		return errs.New(errs.InvalidArgument, "tls.cert_file = %q: the certificate expired on %s",
			k.cfg.CertFile, pair.Leaf.NotAfter.Format(time.DateTime))
	} else if expired {
		k.log.Error("TLS: the certificate has expired; clients will reject it", "file", k.cfg.CertFile, "ended", pair.Leaf.NotAfter)
	}
	k.setCertificate(&pair, k.cfg.CertFile)
	return nil
}

func (k *Keeper) setCertificate(c *tls.Certificate, source string) {
	k.certificate.Store(c)
	k.log.Info("TLS: listener certificate loaded", "from", source, "names", pki.NamesOf(c.Leaf), "until", c.Leaf.NotAfter)
}

// isRenewalDue reports whether the certificate is missing, not valid yet, or past two thirds of its
// lifetime. It returns false during the retry delay.
func (k *Keeper) isRenewalDue() bool {
	now := k.deps.Clock.Now()
	if now.Before(k.nextRenewal) {
		return false
	}
	c := k.certificate.Load()
	return c == nil || now.Before(c.Leaf.NotBefore) || now.After(c.Leaf.NotBefore.Add(c.Leaf.NotAfter.Sub(c.Leaf.NotBefore)*2/3))
}

// renewRetryDelay is the wait after a failed renewal of an existing certificate.
const renewRetryDelay = time.Minute

// renew requests a new certificate from the CA.
func (k *Keeper) renew(ctx context.Context) {
	c, err := k.authority.IssueDoor(ctx, k.cfg.AllNames(k.deps.Names))
	if err == nil && c.Leaf == nil {
		c.Leaf, err = x509.ParseCertificate(c.Certificate[0])
	}

	if err == nil && c == k.certificate.Load() { // a manually signed certificate that has not been replaced
		return
	}
	if err == nil {
		delete(k.lastErrors, "authority")
		k.setCertificate(c, "the node's CA")
		return
	}

	if reason := errs.From(err).Message; ctx.Err() == nil && k.lastErrors["authority"] != reason {
		k.lastErrors["authority"] = reason
		k.log.Warn("TLS: cannot obtain or renew the listener certificate; retrying", "reason", reason, "error", err)
	}
	if k.certificate.Load() != nil {
		k.nextRenewal = k.deps.Clock.Now().Add(renewRetryDelay)
	}
}

// AllNames returns the names for the certificate, without duplicates: the loopback names, nodeNames and tls.names.
func (c Config) AllNames(nodeNames []string) (out []string) {
	seen := map[string]bool{"": true}
	for _, name := range slices.Concat([]string{"localhost", "127.0.0.1", "::1"}, nodeNames, c.Names) {
		name = strings.Trim(name, "[]")
		if !seen[name] {
			seen[name] = true
			out = append(out, name)
		}
	}
	return out
}

// Ends returns when the certificate expires, or zero if there is none yet. If the cluster issued it under
// an intermediate CA that expires earlier, Ends returns that time.
func (k *Keeper) Ends() time.Time {
	c := k.certificate.Load()
	if c == nil {
		return time.Time{}
	}
	expires := c.Leaf.NotAfter
	if k.cfg.CertFile != "" {
		return expires
	}

	for _, der := range c.Certificate[1:] {
		if issuer, err := x509.ParseCertificate(der); err == nil && issuer.NotAfter.Before(expires) {
			expires = issuer.NotAfter
		}
	}
	return expires
}

// Bundle returns the CA certificates that clients should trust, as PEM. It is empty if there is no
// certificate yet, or if tls.cert_file includes no CA.
func (k *Keeper) Bundle() []byte {
	var cas []*x509.Certificate
	switch c := k.certificate.Load(); {
	case c == nil:
	case k.cfg.CertFile == "":
		cas = k.authority.Bundle()
	default:
		for _, der := range c.Certificate[1:] {
			if ca, err := x509.ParseCertificate(der); err == nil && ca.IsCA {
				cas = append(cas, ca)
			}
		}
	}
	return pki.EncodeCertificates(cas...)
}

// Config returns a TLS configuration for a server that performs its own handshakes, such as an embedded
// one. It picks up reloaded certificates. protocols lists the ALPN protocols in order of preference.
func (k *Keeper) Config(protocols ...string) *tls.Config {
	c := &tls.Config{
		MinVersion: versions[k.cfg.MinVersion], NextProtos: protocols,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			if c := k.certificate.Load(); c != nil {
				return c, nil
			}
			return nil, errs.New(errs.Unavailable, "this node has no listener certificate yet")
		},
		// Small records do not help connections that batch the frames of many requests.
		DynamicRecordSizingDisabled: true,
	}
	if k.cfg.ClientName != "" {
		// verifyClient replaces the built-in verification, because it uses the current CAs and also runs
		// for resumed sessions.
		c.ClientAuth, c.VerifyConnection = tls.RequestClientCert, k.verifyClient
		c.ClientCAs = k.clients.Load().roots
	}
	return c
}
