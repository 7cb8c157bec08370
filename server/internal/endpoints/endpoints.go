// Package endpoints tells agents where to connect, and which certificates to trust there.
package endpoints

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"strings"

	"nekoq/configs"
	hostsapi "nekoq/hosts/api"
	"nekoq/services/auth"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/peer"
	"nekoq/services/pki"
)

// Resolver finds the endpoints of a running node. It is safe for concurrent use.
type Resolver struct {
	Config    *configs.Config
	Addr      func() net.Addr // returns the address of the client port, or nil if it is not open
	Peers     *peer.Service   // nil in LocalSwitch
	TLS       *tlsdoor.Keeper
	Auth      auth.Authorizer
	InProcess bool
}

// ForToken returns what goes into an enrolment token: the given addresses or else those of
// agentAddresses, and the pin of the certificate that verifies them. The pin is zero without TLS.
func (r *Resolver) ForToken(addresses []string) ([]string, pki.Pin, error) {
	leaf, trusted, err := r.clientPortCertificates()
	if err == nil && len(addresses) == 0 {
		addresses, err = r.agentAddresses(leaf)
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
func (r *Resolver) agentAddresses(leaf *x509.Certificate) ([]string, error) {
	own, err := r.ownAgentAddress(leaf)
	if err != nil {
		return nil, err
	}

	addresses := []string{own}
	if r.Peers != nil {
		for _, address := range r.Peers.NativeAddresses() {
			if len(addresses) < pki.MaxTokenAddresses && address != own && address != r.Config.NativeAdvertise() {
				addresses = append(addresses, address)
			}
		}
	}
	return addresses, nil
}

// Get serves hostsapi.GetEndpoints.
func (r *Resolver) Get(ctx context.Context, _ *operation.Empty) (*hostsapi.Endpoints, error) {
	leaf, trusted, err := r.clientPortCertificates()
	if err != nil {
		return nil, err
	}

	var out hostsapi.Endpoints
	if leaf != nil {
		out.Trust = hostsapi.Trust{Certificates: string(pki.EncodeCertificates(trusted...)), SystemRoots: r.Config.TLS.CertFile != ""}
	}
	if r.Peers != nil && r.Auth.Allow(ctx, auth.FromContext(ctx), auth.Write, hostsapi.AgentResource) == nil {
		// The agents of a read replica must outlive it.
		out.Addresses = slices.Concat(r.Peers.NativeAddresses(), r.Peers.VoterAddresses())
		slices.Sort(out.Addresses)
		out.Addresses = slices.Compact(out.Addresses)
	}
	return &out, nil
}

// clientPortCertificates returns the certificate of the client port and those that verify it, or nil
// without TLS. An operator's certificate that comes without its CA verifies itself.
func (r *Resolver) clientPortCertificates() (leaf *x509.Certificate, trusted pki.Bundle, err error) {
	if r.InProcess || r.TLS.Mode("native") == tlsdoor.Off {
		return nil, nil, nil
	}
	pair, err := r.TLS.Config().GetCertificate(&tls.ClientHelloInfo{})
	if err != nil {
		return nil, nil, err
	}

	bundle := r.TLS.Bundle()
	if len(bundle) == 0 {
		return pair.Leaf, pki.Bundle{pair.Leaf}, nil
	}
	trusted, err = pki.DecodeCertificates(bundle)
	return pair.Leaf, trusted, err
}

// ownAgentAddress returns the address under which agents reach this node and can verify leaf.
func (r *Resolver) ownAgentAddress(leaf *x509.Certificate) (string, error) {
	listening := r.Addr()
	if listening == nil {
		return "", errs.New(errs.FailedPrecond, "this node has no client port for agents to connect to; set native.listen")
	}
	_, port, _ := net.SplitHostPort(listening.String())
	host, _, _ := net.SplitHostPort(r.Config.NativeAdvertise())
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = r.reachableName()
	}

	if leaf != nil && leaf.VerifyHostname(host) != nil {
		if i := slices.IndexFunc(leaf.DNSNames, func(name string) bool { return !strings.HasPrefix(name, "*") }); i >= 0 {
			host = leaf.DNSNames[i]
		}
	}
	return net.JoinHostPort(host, port), nil
}

// reachableName picks an address of a node that listens on all interfaces and advertises none.
func (r *Resolver) reachableName() string {
	for _, name := range r.Config.OwnNames() {
		if net.ParseIP(name).IsGlobalUnicast() {
			return name
		}
	}
	return "localhost"
}
