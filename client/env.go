package client

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"os"
	"strings"

	"nekoq/internal/endpoints"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// ConfigFromEnv returns a configuration from the variables that the CLI and all SDKs share: NEKOQ_ENDPOINTS, NEKOQ_TOKEN
// or else NEKOQ_USER, NEKOQ_CA, NEKOQ_CERT, NEKOQ_CERT_KEY and NEKOQ_TIMEOUT. An empty variable counts as unset.
//
// The default endpoint is 127.0.0.1:9313. If NEKOQ_URL or NEKOQ_CONTEXT names another cluster, NEKOQ_ENDPOINTS is
// required, so that the credentials do not go to the wrong server.
func ConfigFromEnv() (cfg Config, err error) {
	if cfg.Endpoints, err = endpointsFromEnv(); err != nil {
		return Config{}, err
	}
	if cfg.TLS, err = tlsFromEnv(); err != nil {
		return Config{}, err
	}

	if text := os.Getenv("NEKOQ_TIMEOUT"); text != "" {
		if cfg.Timeout, err = operation.ParseDuration(text); err != nil || cfg.Timeout <= 0 {
			return Config{}, errs.Invalid("NEKOQ_TIMEOUT", text, "a duration above 0, such as 5s")
		}
	}

	cfg.Token = strings.TrimSpace(os.Getenv("NEKOQ_TOKEN"))
	if user := os.Getenv("NEKOQ_USER"); user != "" && cfg.Token == "" {
		if !strings.Contains(user, ":") {
			return Config{}, errs.New(errs.InvalidArgument, "NEKOQ_USER has no password; use the form NAME:PASSWORD")
		}
		cfg.Token = "Basic " + base64.StdEncoding.EncodeToString([]byte(user))
	}
	return cfg, nil
}

func endpointsFromEnv() ([]string, error) {
	list := os.Getenv("NEKOQ_ENDPOINTS")
	if list == "" {
		if name := os.Getenv("NEKOQ_CONTEXT"); name != "" && name != "default" {
			return nil, errs.New(errs.InvalidArgument, "NEKOQ_CONTEXT is %q, but only the CLI reads contexts; set NEKOQ_ENDPOINTS", name)
		}
		return []string{endpoints.Default}, endpoints.CheckDefault(os.Getenv("NEKOQ_URL"))
	}

	all := strings.Split(list, ",")
	for i := range all {
		all[i] = strings.TrimSpace(all[i])
	}
	return all, nil
}

// tlsFromEnv returns nil if neither a CA nor a certificate is set.
func tlsFromEnv() (*tls.Config, error) {
	ca, cert, key := os.Getenv("NEKOQ_CA"), os.Getenv("NEKOQ_CERT"), os.Getenv("NEKOQ_CERT_KEY")
	if cert == "" && key != "" {
		return nil, errs.New(errs.InvalidArgument, "NEKOQ_CERT_KEY requires NEKOQ_CERT")
	}
	if ca == "" && cert == "" {
		return nil, nil
	}

	cfg := &tls.Config{}
	if ca != "" {
		text, err := os.ReadFile(ca)
		if err != nil {
			return nil, errs.New(errs.InvalidArgument, "NEKOQ_CA: %v", err).Wrap(err)
		}
		if cfg.RootCAs = x509.NewCertPool(); !cfg.RootCAs.AppendCertsFromPEM(text) {
			return nil, errs.Invalid("NEKOQ_CA", ca, "a PEM file with certificates")
		}
	}

	if cert != "" {
		pair, err := tls.LoadX509KeyPair(cert, cmp.Or(key, cert))
		if err != nil {
			return nil, errs.New(errs.InvalidArgument, "NEKOQ_CERT and NEKOQ_CERT_KEY: %v", err).Wrap(err)
		}
		cfg.Certificates = []tls.Certificate{pair}
	}
	return cfg, nil
}
