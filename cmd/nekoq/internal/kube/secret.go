// Package kube reads and updates a Secret through the Kubernetes API, as the service account of a pod.
package kube

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"

	"nekoq/services/errs"
)

const (
	accountDir       = "/var/run/secrets/kubernetes.io/serviceaccount/"
	maxResponseBytes = 4 << 20 // a Secret holds at most 1 MiB
)

// Secret is one version of a Secret in the pod's namespace.
type Secret struct {
	Metadata struct {
		ResourceVersion string
		Annotations     map[string]string
	}
	Data map[string][]byte

	server, name string
}

// GetSecret reads a Secret from the API server at host:port.
func GetSecret(ctx context.Context, server, name string) (*Secret, error) {
	s := &Secret{server: server, name: name}
	return s, s.call(ctx, http.MethodGet, nil)
}

// Update sets keys, and deletes those whose value is nil. It fails if the Secret has changed since it was read.
func (s *Secret) Update(ctx context.Context, data map[string][]byte) error {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]string{"resourceVersion": s.Metadata.ResourceVersion}, "data": data})
	if err != nil {
		return err
	}
	return s.call(ctx, http.MethodPatch, patch)
}

func (s *Secret) call(ctx context.Context, method string, body []byte) error {
	token, tokenErr := os.ReadFile(accountDir + "token") // the kubelet rotates it
	ca, caErr := os.ReadFile(accountDir + "ca.crt")
	namespace, namespaceErr := os.ReadFile(accountDir + "namespace")
	url := fmt.Sprintf("https://%s/api/v1/namespaces/%s/secrets/%s", s.server, namespace, s.name)
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err = cmp.Or(tokenErr, caErr, namespaceErr, err); err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+string(token))
	req.Header.Set("Content-Type", "application/merge-patch+json")

	transport := http.Transport{TLSClientConfig: Trusting(ca), DisableKeepAlives: true}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("%s %s: %w", method, url, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNotFound {
		return errs.New(errs.NotFound, "the Secret %s does not exist; an upgrade of the release creates it again", s.name)
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s: %s", method, url, resp.Status)
	}

	*s = Secret{server: s.server, name: s.name}
	return json.NewDecoder(io.LimitReader(resp.Body, maxResponseBytes)).Decode(s)
}

// Trusting returns a TLS configuration that trusts only the CAs of a PEM file.
func Trusting(pem []byte) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	return &tls.Config{RootCAs: roots}
}
