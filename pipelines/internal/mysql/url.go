package mysql

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/dbtls"
)

// config is a parsed connection URL.
type config struct {
	address, user, password, database string
	connectTimeout                    time.Duration

	tls         *tls.Config // nil disables TLS
	tlsOptional bool
}

// parseURL accepts only options that name no file. Its errors never quote the URL.
func parseURL(text string, fields *api.DatabaseTLS) (*config, error) {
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

	var mode string
	certificates := dbtls.Options{CA: dbtls.Option{Name: "ssl-ca"}, Cert: dbtls.Option{Name: "ssl-cert"}, Key: dbtls.Option{Name: "ssl-key"}}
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
			certificates.CA.Value = value
		case "ssl-cert":
			certificates.Cert.Value = value
		case "ssl-key":
			certificates.Key.Value = value
		case "connect-timeout":
			seconds, err := strconv.Atoi(value)
			if err != nil || seconds < 1 || seconds > 600 {
				return nil, fmt.Errorf("connect-timeout is %.40q: use 1 to 600 seconds", value)
			}
			c.connectTimeout = time.Duration(seconds) * time.Second
		default:
			return nil, fmt.Errorf("the URL option %.40q is not supported: use only ssl-mode, ssl-ca, ssl-cert, ssl-key and connect-timeout", name)
		}
	}

	if err := certificates.Add(fields); err != nil {
		return nil, err
	}
	return c, c.configureTLS(u.Hostname(), mode, &certificates)
}

// configureTLS applies the ssl-mode of MySQL's client.
func (c *config) configureTLS(host, mode string, certificates *dbtls.Options) (err error) {
	hasCA, level := certificates.CA.Value != "", dbtls.VerifyNothing
	switch {
	case mode == "VERIFY_IDENTITY", mode == "" && hasCA:
		level = dbtls.VerifyHost
	case mode == "VERIFY_CA" && hasCA:
		level = dbtls.VerifyChain
	case mode == "VERIFY_CA":
		return errors.New("ssl-mode=VERIFY_CA needs CA certificates in tls.ca or ssl-ca: add them, or use VERIFY_IDENTITY")
	case hasCA:
		return fmt.Errorf("ssl-mode %.40q would ignore %s: use VERIFY_CA or VERIFY_IDENTITY", mode, certificates.CA.Name)
	case mode == "REQUIRED", mode == "" && certificates.HasClient():
	case mode == "PREFERRED", mode == "":
		c.tlsOptional = true
	case mode == "DISABLED" && certificates.HasClient():
		return errors.New("ssl-mode=DISABLED would ignore the client certificate: use VERIFY_IDENTITY")
	case mode == "DISABLED":
		return nil
	default:
		return fmt.Errorf("ssl-mode is %.40q: use DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY", mode)
	}

	c.tls, err = certificates.Config(host, level, "ssl-mode=VERIFY_CA")
	return err
}
