package server

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"path/filepath"
	"time"

	hostsapi "nekoq/hosts/api"
	"nekoq/services/access"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/doors"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
	"nekoq/services/lifecycle"
	"nekoq/services/peer/trust"
)

// compTLS gives the doors their certificate before they open.
const compTLS = "tls"

// newTLS makes TLS as the settings have it. It has no certificate before compTLS has started.
func (a *App) newTLS() {
	a.tls = tlsdoor.New(a.cfg.TLS, tlsdoor.Deps{Secure: func() bool { return a.cluster() && !a.cfg.Insecure }, Names: a.cfg.OwnNames(), Clock: a.clock, Logger: a.log})
	a.doors.UseTLS(a.tls)
}

// addTLS adds the component, and gives what the doors need of it: nothing where none speaks TLS.
func (a *App) addTLS() (needs []string) {
	if a.deps.InProcess || !a.tls.IsOn() {
		return nil
	}

	a.graph.Add(lifecycle.Component{Name: compTLS, Needs: []string{compConsensus}, Start: func(ctx context.Context) error {
		authority, err := a.authority()
		if err != nil {
			return err
		}
		if err := a.tls.Start(ctx, authority); err != nil {
			return err
		}

		a.background.Go(func() {
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			a.background.Go(func() { <-a.ended; cancel() })
			a.tls.Run(ctx)
		})
		return nil
	}})

	a.rules = append(a.rules, console.Rule{Code: codeCertificate, Judge: a.judgeCertificate})
	return []string{compTLS}
}

// Marks of the certificate of the doors. One that is signed by an authority is renewed a month before it ends.
const (
	codeCertificate = "certificate_ends"
	certificateMark = 14 * 24 * time.Hour
	renewByHand     = "Renew it: " + trust.HowToSign
)

// judgeCertificate tells of a certificate that has ended or will soon.
func (a *App) judgeCertificate(context.Context) []console.Notice {
	n := console.Notice{Code: codeCertificate, Severity: console.Bad, Subject: a.cfg.Node.ID, Remedy: "Renew tls.cert_file or your own CA (nekoq cluster ca rotate), or check the log for why automatic renewal failed", Link: "/portal/cluster"}
	if a.cluster() && a.cfg.TLS.CertFile == "" && Find[*trust.Keeper](a).SignsByHand() {
		n.Remedy = renewByHand
	}

	ends := a.tls.Ends()
	switch left := ends.Sub(a.clock.Now()); {
	case ends.IsZero():
		n.Text = "The node has no server certificate yet, so TLS connections fail"
	case left <= 0:
		n.Text = "The server certificate expired on " + ends.Format(time.DateOnly) + ", so clients reject it"
	case left < certificateMark:
		n.Severity, n.Text = console.Warn, "The server certificate expires on "+ends.Format(time.DateOnly)
	default:
		return nil
	}
	return []console.Notice{n}
}

// authority gives who signs the doors' certificate, nil where files have it.
func (a *App) authority() (tlsdoor.Authority, error) {
	if !a.tls.NeedsAuthority() {
		return nil, nil
	}
	if k := Find[*trust.Keeper](a); a.cluster() && k.Founded() {
		return k, nil
	}
	if a.cluster() {
		return nil, errs.New(errs.FailedPrecond, "tls.cert_file: this cluster has no CA to issue a server certificate: set tls.cert_file and tls.key_file, or disable TLS")
	}

	folder := filepath.Join(a.dataDir, "tls")
	own, isNew, err := tlsdoor.OpenOwn(folder, a.clock)
	if err != nil {
		return nil, err
	}
	text := "TLS: clients must trust this server's CA certificate"
	if isNew {
		text = "TLS: created a CA for this server; clients must trust its certificate"
	}
	a.log.Info(text, "file", filepath.Join(folder, tlsdoor.OwnFile), "such_as", "curl --cacert FILE, nekoq --ca FILE")
	return own, nil
}

// certificateUser gives the user whom a client's certificate names, "" for nobody.
func (a *App) certificateUser(state *tls.ConnectionState) (string, auth.Shown) {
	user := a.tls.User(state)
	if user == "" {
		return "", auth.Shown{}
	}
	return user, access.ShownCertificate(state.PeerCertificates[0])
}

// identifyCertificate says who has shown a client certificate and nothing else; without a name it is nobody.
func (a *App) identifyCertificate(ctx context.Context, state *tls.ConnectionState, addr string) (auth.Principal, error) {
	user, shown := a.certificateUser(state)
	if user == "" {
		return auth.Principal{}, nil
	}
	return a.access.ByCertificate(ctx, user, shown, addr)
}

// identifyRequest is identify for the HTTP door. A certificate whose user is gone counts as nothing
// shown there, so that a browser can log in.
func (a *App) identifyRequest(r *http.Request) (auth.Principal, error) {
	p, err := a.access.IdentifyRequest(r)
	if err != nil || p.Name != auth.Anonymous || r.TLS == nil {
		return p, err
	}
	who, err := a.identifyCertificate(r.Context(), r.TLS, r.RemoteAddr)
	if who.Name == "" || errs.Has(err, errs.Unauthenticated) {
		return p, nil
	}
	return who, err
}

// authenticate is identify for the native door.
func (a *App) authenticate(ctx context.Context, conn net.Conn, token []byte) (auth.Principal, error) {
	if _, builtIn := conn.(runtimeConn); builtIn {
		return auth.Principal{Name: compRuntime, Door: "internal"}, nil
	}
	if err := doors.CheckTLS(conn); err != nil {
		return auth.Principal{}, err
	}
	addr := conn.RemoteAddr().String()
	if key, ok := hostsapi.ParseHostKey(string(token)); ok {
		return a.authenticateHost(ctx, key, addr)
	}
	if len(token) == 0 {
		if who, err := a.identifyCertificate(ctx, doors.TLSState(conn), addr); who.Name != "" || err != nil {
			return who, err
		}
	}
	return a.identify(auth.NewContext(ctx, auth.Principal{Name: auth.Anonymous, Door: "native"}), string(token), addr)
}
