package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"strings"

	hostsapi "nekoq/hosts/api"
	"nekoq/services/auth"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/pki"
)

// agentEndpoints returns what goes into an enrolment token: the given addresses or else those of
// agentAddresses, and the pin of the certificate that verifies them. The pin is zero without TLS.
func (a *App) agentEndpoints(addresses []string) ([]string, pki.Pin, error) {
	leaf, trusted, err := a.clientPortCertificates()
	if err == nil && len(addresses) == 0 {
		addresses, err = a.agentAddresses(leaf)
	}
	if err != nil {
		return nil, pki.Pin{}, err
	}
	if leaf == nil {
		return addresses, pki.Pin{}, nil
	}

	// During a rotation, the CA that signs the listeners is one of two.
	pin := trusted.IssuerOf(leaf)
	if pin.IsZero() {
		pin = pki.PinOf(trusted[0])
	}
	return addresses, pin, nil
}

// agentAddresses returns the client ports of up to three nodes, this one first.
func (a *App) agentAddresses(leaf *x509.Certificate) ([]string, error) {
	own, err := a.ownAgentAddress(leaf)
	if err != nil {
		return nil, err
	}

	addresses := []string{own}
	if a.peers != nil {
		for _, address := range a.peers.NativeAddresses() {
			if len(addresses) < pki.MaxTokenAddresses && address != own && address != a.cfg.NativeAdvertise() {
				addresses = append(addresses, address)
			}
		}
	}
	return addresses, nil
}

// getAgentEndpoints serves hostsapi.GetEndpoints.
func (a *App) getAgentEndpoints(ctx context.Context, _ *operation.Empty) (*hostsapi.Endpoints, error) {
	leaf, trusted, err := a.clientPortCertificates()
	if err != nil {
		return nil, err
	}

	var out hostsapi.Endpoints
	if leaf != nil {
		out.Trust = hostsapi.Trust{Certificates: string(pki.EncodeCertificates(trusted...)), SystemRoots: a.cfg.TLS.CertFile != ""}
	}
	if a.peers != nil && a.auth.Allow(ctx, auth.FromContext(ctx), auth.Write, hostsapi.AgentResource) == nil {
		out.Addresses = a.peers.NativeAddresses()
	}
	return &out, nil
}

// clientPortCertificates returns the certificate of the client port and those that verify it, or nil
// without TLS. An operator's certificate that comes without its CA verifies itself.
func (a *App) clientPortCertificates() (leaf *x509.Certificate, trusted pki.Bundle, err error) {
	if a.deps.InProcess || a.tls.Mode("native") == tlsdoor.Off {
		return nil, nil, nil
	}
	pair, err := a.tls.Config().GetCertificate(&tls.ClientHelloInfo{})
	if err != nil {
		return nil, nil, err
	}

	bundle := a.tls.Bundle()
	if len(bundle) == 0 {
		return pair.Leaf, pki.Bundle{pair.Leaf}, nil
	}
	trusted, err = pki.DecodeCertificates(bundle)
	return pair.Leaf, trusted, err
}

// ownAgentAddress returns the address under which agents reach this node and can verify leaf.
func (a *App) ownAgentAddress(leaf *x509.Certificate) (string, error) {
	listening := a.NativeAddr()
	if listening == nil {
		return "", errs.New(errs.FailedPrecond, "this node has no client port for agents to connect to; set native.listen")
	}
	_, port, _ := net.SplitHostPort(listening.String())
	host, _, _ := net.SplitHostPort(a.cfg.NativeAdvertise())
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = a.reachableName()
	}

	if leaf != nil && leaf.VerifyHostname(host) != nil {
		if i := slices.IndexFunc(leaf.DNSNames, func(name string) bool { return !strings.HasPrefix(name, "*") }); i >= 0 {
			host = leaf.DNSNames[i]
		}
	}
	return net.JoinHostPort(host, port), nil
}

// reachableName picks an address of a node that listens on all interfaces and advertises none.
func (a *App) reachableName() string {
	for _, name := range a.cfg.OwnNames() {
		if net.ParseIP(name).IsGlobalUnicast() {
			return name
		}
	}
	return "localhost"
}
