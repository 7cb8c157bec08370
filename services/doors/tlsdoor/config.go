package tlsdoor

import (
	"crypto/tls"
	"strings"
	"time"

	"nekoq/services/errs"
)

// The TLS modes of a listener.
const (
	Auto     = "auto" // Required in a secure cluster, else Off
	Off      = "off"
	Optional = "optional" // detected from the connection's first byte
	Required = "required"
)

// CommonName is the value of Config.ClientName that maps certificates to users.
const CommonName = "cn"

// Config is the section [tls].
type Config struct {
	HTTP   string `koanf:"http" doc:"TLS mode of the HTTP listener: off, optional (the client chooses), required, or auto (required in a secure cluster, otherwise off)."`
	Native string `koanf:"native" doc:"TLS mode of the client port, used by the Go client and the CLI: off, optional, required or auto."`
	Etcd   string `koanf:"etcd" doc:"TLS mode of the etcd listener: off, optional, required or auto."`
	NATS   string `koanf:"nats" doc:"TLS mode of the NATS, MQTT and WebSocket listeners: off, optional, required or auto. WebSocket clients cannot choose, so optional means required for them."`
	Consul string `koanf:"consul" doc:"TLS mode of the Consul listener: off, optional, required or auto."`
	GRPC   string `koanf:"grpc" doc:"TLS mode of the gRPC listeners for CloudEvents and OTLP: off, optional, required or auto."`
	AMQP   string `koanf:"amqp" doc:"TLS mode of the AMQP listener: off, optional, required or auto."`

	CertFile   string   `koanf:"cert_file" doc:"PEM file with the certificate for all listeners, followed by any intermediate certificates. It is reloaded when it changes. If empty, the cluster CA issues a certificate; a LocalSwitch creates its own CA in its data directory."`
	KeyFile    string   `koanf:"key_file" doc:"PEM file with the private key for tls.cert_file."`
	Names      []string `koanf:"names" doc:"Host names and IP addresses to include in an automatically issued certificate, in addition to localhost, this machine's host name, node.advertise and the listen addresses."`
	MinVersion string   `koanf:"min_version" doc:"Minimum TLS version: 1.2 or 1.3."`

	ClientName    string `koanf:"client_name" doc:"Client certificate field that names the user: cn is the common name, so CN=alice is the user alice. If empty, client certificates are not requested."`
	ClientCAFile  string `koanf:"client_ca_file" doc:"PEM file with the CAs that sign client certificates. Empty uses the cluster CA. It is reloaded when it changes."`
	ClientCRLFile string `koanf:"client_crl_file" doc:"PEM file with the certificate revocation lists of the client CAs. When the file changes, connections that use a revoked certificate are closed."`

	HandshakeTimeout time.Duration `koanf:"handshake_timeout" doc:"Maximum time for the TLS handshake of a new connection."`
	Handshakes       int           `koanf:"handshakes" doc:"Maximum number of concurrent TLS handshakes. Others wait, so that a mass reconnect leaves CPU time for connected clients. 0 means half the number of CPUs."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{
		HTTP: Auto, Native: Auto, Etcd: Auto, NATS: Auto, Consul: Auto, GRPC: Auto, AMQP: Auto,
		Names: []string{}, MinVersion: "1.2", HandshakeTimeout: 10 * time.Second,
	}
}

// versions are the values of Config.MinVersion.
var versions = map[string]uint16{"1.2": tls.VersionTLS12, "1.3": tls.VersionTLS13}

// Validate returns an error for each invalid setting, with a field path relative to the section.
func (c Config) Validate() []error {
	var bad errs.Limits
	for field, mode := range c.modes() {
		valid := mode == "" || mode == Auto || mode == Off || mode == Optional || mode == Required
		bad.Want(valid, field, mode, "off, optional, required or auto")
	}
	bad.Want(versions[c.MinVersion] != 0, "min_version", c.MinVersion, "1.2 or 1.3")
	for _, name := range c.Names {
		bad.Want(name != "" && !strings.ContainsAny(name, "/@ "), "names", name, "host names and IP addresses without scheme or port")
	}

	bad.Want(c.KeyFile != "" || c.CertFile == "", "key_file", c.KeyFile, "the private key file for tls.cert_file")
	bad.Want(c.CertFile != "" || c.KeyFile == "", "cert_file", c.CertFile, "the certificate file for tls.key_file")

	bad.Want(c.ClientName == "" || c.ClientName == CommonName, "client_name", c.ClientName, "cn, or empty to request no client certificates")
	bad.Want(c.ClientName != "" || c.ClientCAFile == "", "client_name", c.ClientName, "cn, because tls.client_ca_file is set")
	bad.Want(c.ClientCAFile != "" || c.ClientCRLFile == "", "client_ca_file", c.ClientCAFile,
		"the file with the CAs that signed the lists in tls.client_crl_file")

	bad.Time("handshake_timeout", c.HandshakeTimeout, 100*time.Millisecond, 10*time.Minute)
	bad.Number("handshakes", int64(c.Handshakes), 0, 10_000, "")
	return bad
}

// modes returns the configured TLS modes by listener.
func (c Config) modes() map[string]string {
	return map[string]string{
		"http":   c.HTTP,
		"native": c.Native,
		"etcd":   c.Etcd,
		"nats":   c.NATS,
		"consul": c.Consul,
		"grpc":   c.GRPC,
		"amqp":   c.AMQP,
	}
}

// ModeOf returns the TLS mode of a listener, such as "http": Off, Optional or Required. secure says
// whether the node belongs to a secure cluster. A listener without a setting has no TLS.
func (c Config) ModeOf(listenerName string, secure bool) string {
	mode, ok := c.modes()[listenerName]
	if !ok {
		return Off
	}

	if mode != Auto && mode != "" {
		return mode
	}
	if secure {
		return Required
	}
	return Off
}
