package app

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
		a.log.Warn("insecure = true leaves the doors for clients without TLS, though the nodes have it; take the setting out when the clients are ready")
	case k.Founded():
	case !a.cfg.Insecure && k.HasNodeKey() && len(a.keys.Keys()) > 0:
		return nil, errs.New(errs.FailedPrecond, "%s has the keys of a node and no trust.json: copy that of another node, or finish `nekoq cluster join`", folder)
	case !a.cfg.Insecure:
		return nil, errs.New(errs.FailedPrecond, "the data folder %s belongs to no cluster yet: make one with `nekoq cluster init`, or join one with `nekoq cluster join TOKEN`. "+
			"Without certificates a cluster starts only with --insecure, for tests", a.dataDir)
	default:
		a.log.Warn("INSECURE: identities and TLS are off; whoever reaches a port of this node may do anything. Use it for tests, or run `nekoq cluster secure`")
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
		n.Text, n.Remedy = "Whoever reaches one of its doors may read and change everything", "Run nekoq auth enable"
	case a.cfg.Insecure:
		n.Text, n.Remedy = "It runs with insecure, so its doors don't demand TLS", "Take that out of its settings when the clients speak TLS"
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
		n.Text = "It has no certificate of the cluster's new authority yet, and no node can be invited until it has"
	case k.SignsByHand() && k.Ends().Sub(a.clock.Now()) < certificateMark:
		n.Text = "Its certificate as a node lasts until " + k.Ends().Format(time.DateOnly) + ": members take it after that too, and new nodes don't"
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
