package email

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/mail"
	"os"
	"strconv"
	"strings"

	"nekoq/services/errs"
)

// The values of Config.TLS.
const (
	StartTLS    = "starttls"
	ImplicitTLS = "implicit"
	NoTLS       = "none"
)

// Config is the section [smtp].
type Config struct {
	Address  string   `koanf:"address" doc:"Address (host:port) of the SMTP server. If empty, no email is sent."`
	From     string   `koanf:"from" doc:"Sender of all email, such as nekoq@example.com, optionally with a display name."`
	TLS      string   `koanf:"tls" doc:"Encryption: starttls (usually port 587), implicit (port 465) or none. There is no fallback to clear text."`
	CAFile   string   `koanf:"ca_file" doc:"PEM file with the certificate authorities of the SMTP server. If empty, those of the system are used."`
	Username string   `koanf:"username" doc:"User name for AUTH PLAIN or LOGIN. Requires TLS."`
	Password string   `koanf:"password" secret:"true" doc:"Password of smtp.username."`
	Domains  []string `koanf:"domains" doc:"Domains to which email may be sent, such as example.com. If empty, all are allowed."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config { return Config{TLS: StartTLS, Domains: []string{}} }

// Validate returns all invalid settings.
func (c Config) Validate() []error {
	if c.Address == "" && c.From == "" && c.Username == "" {
		return nil
	}

	var bad errs.Limits
	host, port, _ := net.SplitHostPort(c.Address)
	number, err := strconv.ParseUint(port, 10, 16)
	bad.Want(err == nil && number > 0 && host != "", "address", c.Address, "host:port, such as smtp.example.com:587")
	_, err = mail.ParseAddress(c.From)
	bad.Want(err == nil && len(c.From) <= maxAddressBytes, "from", c.From, "an address such as nekoq@example.com, up to 254 bytes")

	bad.Want(c.TLS == StartTLS || c.TLS == ImplicitTLS || c.TLS == NoTLS, "tls", c.TLS, "starttls, implicit or none")
	bad.Want(c.TLS != NoTLS || c.Username == "", "tls", c.TLS, "starttls or implicit, because a password is never sent in clear text")
	bad.Want(c.TLS != NoTLS || c.CAFile == "", "ca_file", c.CAFile, "no file, because smtp.tls is none")
	bad.Want((c.Username == "") == (c.Password == ""), "username", c.Username, "both smtp.username and smtp.password, or neither")
	for _, domain := range c.Domains {
		bad.Want(domain != "" && !strings.ContainsAny(domain, "@* "), "domains", domain, "domains such as example.com, without wildcards")
	}
	return bad
}

// tlsConfig reads the CA file for each connection, so that it can be replaced without a restart.
func (c Config) tlsConfig() (*tls.Config, error) {
	host, _, _ := net.SplitHostPort(c.Address) // Validate has checked it.
	config := &tls.Config{ServerName: host, MinVersion: tls.VersionTLS12}
	if c.CAFile == "" {
		return config, nil
	}

	pem, err := os.ReadFile(c.CAFile)
	if err != nil {
		return nil, fmt.Errorf("smtp.ca_file: %w", err)
	}
	if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("smtp.ca_file: %s contains no PEM certificate", c.CAFile)
	}
	return config, nil
}
