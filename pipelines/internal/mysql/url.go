package mysql

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"

	"nekoq/services/pki"
)

// config is a parsed connection URL.
type config struct {
	address, user, password, database string
	connectTimeout                    time.Duration

	tls         *tls.Config // nil disables TLS
	tlsOptional bool
}

// parseURL accepts only options that name no file. Its errors never quote the URL.
func parseURL(text string) (*config, error) {
	u, err := url.Parse(strings.TrimSpace(text))
	hasScheme := err == nil && (u.Scheme == "mysql" || u.Scheme == "mariadb")
	if !hasScheme || u.Fragment != "" || strings.Contains(u.Path+u.RawQuery, "@") {
		return nil, errors.New("the URL must have the form mysql://USER:PASSWORD@HOST:PORT/DATABASE, with special characters percent-encoded")
	}
	if u.Hostname() == "" || strings.ContainsAny(u.Host, `/\,()`) || u.User.Username() == "" {
		return nil, errors.New("the URL must name a user and one TCP host, as in mysql://USER:PASSWORD@HOST:PORT/DATABASE")
	}
	port := cmp.Or(u.Port(), "3306")
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return nil, errors.New("the port of the URL must be from 1 to 65535")
	}

	c := &config{
		address:        net.JoinHostPort(u.Hostname(), port),
		user:           u.User.Username(),
		database:       strings.TrimPrefix(u.Path, "/"),
		connectTimeout: 30 * time.Second,
	}
	c.password, _ = u.User.Password()
	if strings.ContainsRune(c.user+c.database, 0) {
		return nil, errors.New("the URL must not contain %00")
	}

	var mode, ca string
	for pair := range strings.FieldsFuncSeq(u.RawQuery, func(r rune) bool { return r == '&' }) {
		name, encoded, _ := strings.Cut(pair, "=")
		value, err := url.PathUnescape(encoded) // PEM has plus signs
		if err != nil {
			return nil, fmt.Errorf("the URL option %.40q has invalid percent-encoding", name)
		}

		switch name {
		case "ssl-mode":
			mode = strings.ToUpper(value)
		case "ssl-ca":
			ca = value
		case "connect-timeout":
			seconds, err := strconv.Atoi(value)
			if err != nil || seconds < 1 || seconds > 600 {
				return nil, fmt.Errorf("connect-timeout is %.40q: use 1 to 600 seconds", value)
			}
			c.connectTimeout = time.Duration(seconds) * time.Second
		default:
			return nil, fmt.Errorf("the URL option %.40q is not supported: use only ssl-mode, ssl-ca and connect-timeout", name)
		}
	}
	return c, c.configureTLS(u.Hostname(), mode, ca)
}

// configureTLS applies the ssl-mode of MySQL's client. ca has certificates in PEM, never a path.
func (c *config) configureTLS(host, mode, ca string) error {
	c.tls = &tls.Config{ServerName: host, MinVersion: tls.VersionTLS12}
	var roots *x509.CertPool
	if ca != "" {
		roots = x509.NewCertPool()
		if !roots.AppendCertsFromPEM([]byte(ca)) {
			return errors.New("ssl-ca cannot name a file: use the CA certificates themselves, in percent-encoded PEM")
		}
	}

	switch {
	case mode == "VERIFY_IDENTITY", mode == "" && ca != "":
		c.tls.RootCAs = roots
	case mode == "VERIFY_CA" && ca != "":
		c.tls.InsecureSkipVerify = true // skips the host name; VerifyConnection checks the chain
		c.tls.VerifyConnection = func(state tls.ConnectionState) error {
			options := x509.VerifyOptions{Roots: roots, Intermediates: pki.Bundle(state.PeerCertificates[1:]).Pool()}
			_, err := state.PeerCertificates[0].Verify(options)
			return err
		}
	case mode == "VERIFY_CA":
		return errors.New("ssl-mode=VERIFY_CA needs CA certificates in ssl-ca: add them, or use VERIFY_IDENTITY")
	case ca != "":
		return fmt.Errorf("ssl-mode %.40q would ignore ssl-ca: use VERIFY_CA or VERIFY_IDENTITY", mode)
	case mode == "REQUIRED", mode == "PREFERRED", mode == "":
		c.tls.InsecureSkipVerify, c.tlsOptional = true, mode != "REQUIRED"
	case mode == "DISABLED":
		c.tls = nil
	default:
		return fmt.Errorf("ssl-mode is %.40q: use DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY", mode)
	}
	return nil
}
