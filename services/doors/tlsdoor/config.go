package tlsdoor

import (
	"crypto/tls"
	"strings"
	"time"

	"nekoq/services/errs"
)

// What a door does with TLS.
const (
	Auto     = "auto" // Required in a secure cluster, else Off
	Off      = "off"
	Optional = "optional" // the first byte of a connection tells
	Required = "required"
)

// CommonName is the value of Config.ClientName that maps certificates to users.
const CommonName = "cn"

// Config is the section [tls].
type Config struct {
	HTTP   string `koanf:"http" doc:"TLS on the HTTP door: off, optional (each client chooses), required, or auto, which is required in a secure cluster and off otherwise."`
	Native string `koanf:"native" doc:"The same for the native door, of the Go client and the command line."`
	Etcd   string `koanf:"etcd" doc:"The same for the etcd door."`
	NATS   string `koanf:"nats" doc:"The same for the NATS door with MQTT and WebSocket. Clients of WebSocket can't choose: optional means TLS for them."`
	Consul string `koanf:"consul" doc:"The same for the door of Consul's clients."`

	CertFile   string   `koanf:"cert_file" doc:"PEM file with the certificate that all doors show, followed by those between it and its authority. It is read again when it changes. Empty has the cluster's authority sign one; a LocalSwitch makes an authority of its own in its data folder."`
	KeyFile    string   `koanf:"key_file" doc:"PEM file with the key of that certificate."`
	Names      []string `koanf:"names" doc:"Host names and IP addresses for a certificate that is signed here, beside localhost, the name of this machine, node.advertise and the addresses that are listened on."`
	MinVersion string   `koanf:"min_version" doc:"Oldest version of TLS that is spoken: 1.2 or 1.3."`

	ClientName    string `koanf:"client_name" doc:"What in a client's certificate names its user: cn is the common name, so that CN=alice is the user alice. Empty asks for no certificates."`
	ClientCAFile  string `koanf:"client_ca_file" doc:"PEM file with the authorities that sign certificates of clients. Empty is the cluster's authority. It is read again when it changes."`
	ClientCRLFile string `koanf:"client_crl_file" doc:"PEM file with the lists of certificates that those authorities have revoked. Connections that have shown one are cut when the file changes."`

	HandshakeTimeout time.Duration `koanf:"handshake_timeout" doc:"How long a new connection may take until both sides have agreed on TLS."`
	Handshakes       int           `koanf:"handshakes" doc:"Handshakes that are worked out at once. The others wait for their turn, so that thousands of clients that come back leave processor time to those who are there. 0 is half of the processors."`
}

// DefaultConfig gives the values that are used where nothing is set.
func DefaultConfig() Config {
	return Config{
		HTTP: Auto, Native: Auto, Etcd: Auto, NATS: Auto, Consul: Auto,
		Names: []string{}, MinVersion: "1.2", HandshakeTimeout: 10 * time.Second,
	}
}

// versions are the values of Config.MinVersion.
var versions = map[string]uint16{"1.2": tls.VersionTLS12, "1.3": tls.VersionTLS13}

// Validate gives every mistake, each with the path of the field relative to the section.
func (c Config) Validate() []error {
	var bad errs.Limits
	for field, mode := range map[string]string{"http": c.HTTP, "native": c.Native, "etcd": c.Etcd, "nats": c.NATS, "consul": c.Consul} {
		good := mode == "" || mode == Auto || mode == Off || mode == Optional || mode == Required
		bad.Want(good, field, mode, "off, optional, required or auto")
	}
	bad.Want(versions[c.MinVersion] != 0, "min_version", c.MinVersion, "1.2 or 1.3")
	for _, name := range c.Names {
		bad.Want(name != "" && !strings.ContainsAny(name, "/@ "), "names", name, "host names and IP addresses without scheme and port")
	}

	bad.Want(c.KeyFile != "" || c.CertFile == "", "key_file", c.KeyFile, "the file with the key of tls.cert_file")
	bad.Want(c.CertFile != "" || c.KeyFile == "", "cert_file", c.CertFile, "the file with the certificate of tls.key_file")

	bad.Want(c.ClientName == "" || c.ClientName == CommonName, "client_name", c.ClientName, "cn, or empty to ask for no certificates")
	bad.Want(c.ClientName != "" || c.ClientCAFile == "", "client_name", c.ClientName, "cn, since tls.client_ca_file says who signs certificates of clients")
	bad.Want(c.ClientCAFile != "" || c.ClientCRLFile == "", "client_ca_file", c.ClientCAFile, "the file with the authorities whose lists tls.client_crl_file has")

	bad.Time("handshake_timeout", c.HandshakeTimeout, 100*time.Millisecond, 10*time.Minute)
	bad.Number("handshakes", int64(c.Handshakes), 0, 10_000, "")
	return bad
}

// ModeOf gives what a door does, by its name such as "http": Off, Optional or Required. secure says
// that the node is one of a secure cluster. Doors that are not named in the settings have no TLS.
func (c Config) ModeOf(door string, secure bool) string {
	mode := Off
	switch door {
	case "http":
		mode = c.HTTP
	case "native":
		mode = c.Native
	case "etcd":
		mode = c.Etcd
	case "nats":
		mode = c.NATS
	case "consul":
		mode = c.Consul
	}

	if mode != Auto && mode != "" {
		return mode
	}
	if secure {
		return Required
	}
	return Off
}
