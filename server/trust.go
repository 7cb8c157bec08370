package server

import (
	"context"
	"crypto/tls"
	"path/filepath"
	"time"

	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/peer/trust"
)

// openTrust reads the certificates of a node of a cluster. Doors for clients get theirs from the same
// place: Find[*trust.Keeper] has IssueDoor, Roots and Changed. In an insecure cluster it is empty.
func (a *App) openTrust() (*trust.Keeper, error) {
	folder := filepath.Join(a.dataDir, trust.Folder)
	k, err := trust.Open(trust.Deps{NodeID: a.cfg.Node.ID, Folder: folder, Keys: a.keys, Clock: a.clock, Logger: a.log})
	if err != nil {
		return nil, err
	}

	switch {
	case k.Founded() && a.cfg.Insecure:
		a.log.Warn("insecure = true: client listeners do not require TLS, although the nodes use it between them; remove the setting once all clients use TLS")
	case k.Founded():
	case !a.cfg.Insecure && k.HasNodeKey() && len(a.keys.Keys()) > 0:
		return nil, errs.New(errs.FailedPrecond, "%s has node keys but no trust.json: copy that file from another node, or finish `nekoq cluster join`", folder)
	case !a.cfg.Insecure:
		return nil, errs.New(errs.FailedPrecond, "data directory %s does not belong to a cluster yet: create one with `nekoq cluster init`, or join one with `nekoq cluster join TOKEN`. "+
			"To start a test cluster without certificates, use --insecure", a.dataDir)
	default:
		a.log.Warn("INSECURE: authentication and TLS are disabled; anyone who can reach this node's ports has full access. Use this only for tests, or run `nekoq cluster secure`")
	}
	if k.Trust().Identities {
		a.access.Insist()
	}

	a.provide(k)
	a.rules = append(a.rules, console.Rule{Code: codeNodeCertificate, Judge: a.judgeNodeCertificate}, console.Rule{Code: codeDoorsOpen, Judge: a.judgeDoors})
	return k, nil
}

const (
	codeNodeCertificate = "node_certificate_ends"
	codeDoorsOpen       = "doors_open"
)

// judgeDoors tells what is left to do after `nekoq cluster secure`, which is about the nodes alone.
func (a *App) judgeDoors(context.Context) []console.Notice {
	n := console.Notice{Code: codeDoorsOpen, Severity: console.Warn, Subject: a.cfg.Node.ID, Link: "/portal/cluster"}
	switch {
	case a.insecure():
		return nil // that has a notice of its own
	case a.access.IsOff():
		n.Text, n.Remedy = "Authentication is disabled: anyone who can reach a listener can read and change all data", "Run nekoq auth enable"
	case a.cfg.Insecure:
		n.Text, n.Remedy = "The node runs with insecure = true, so its listeners do not require TLS", "Remove the setting once all clients use TLS"
	default:
		return nil
	}
	return []console.Notice{n}
}

// judgeNodeCertificate tells of a certificate that somebody has to renew by hand.
func (a *App) judgeNodeCertificate(context.Context) []console.Notice {
	k := Find[*trust.Keeper](a)
	n := console.Notice{Code: codeNodeCertificate, Severity: console.Warn, Subject: a.cfg.Node.ID, Remedy: renewByHand, Link: "/portal/cluster"}
	switch {
	case k.AwaitsCertificate():
		n.Text = "The node has no certificate from the cluster's new CA yet. No node can be invited until it has one"
	case k.SignsByHand() && k.Ends().Sub(a.clock.Now()) < certificateMark:
		n.Text = "The node certificate expires on " + k.Ends().Format(time.DateOnly) + ". Existing nodes accept it after that date, but new nodes do not"
	default:
		return nil
	}
	return []console.Notice{n}
}

// insecure tells whether this is a node of a cluster without certificates.
func (a *App) insecure() bool { return a.cluster() && !Find[*trust.Keeper](a).Secured() }

// firstStart brings the identities of a new cluster into its state.
func (a *App) firstStart(ctx context.Context, f *trust.FirstStart) error {
	if f.RootToken == "" {
		return nil // the state has them from before a recovery
	}
	return a.access.Begin(ctx, f.RootToken, f.RootHash)
}

// Secure is the TLS of the routes between the NATS doors; nil for none.
func (c natsCluster) Secure() *tls.Config { return c.peers.RouteTLS() }
