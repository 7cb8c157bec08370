package configs

import (
	"cmp"
	"fmt"
	"net"
	"reflect"
	"time"

	"nekoq/internal/ascii"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
	"nekoq/services/peer"
	"nekoq/services/wire"
)

// Validate checks each section and the rules between sections. It returns nil, or [Problems] with all errors.
//
// Limits are checked in both modes and also for disabled services, because an invalid value would
// otherwise prevent a start on the day it is first used. Only the requirements specific to one mode are
// skipped in the other.
func (c Config) Validate() error {
	l := &loader{out: &Loaded{Config: c}}
	l.validate()
	return l.err()
}

func (c *Config) validateAll() []error {
	var out errs.Limits
	out.Want(c.Mode == ModeLocalSwitch || c.Mode == ModeCluster, "mode", c.Mode, "localswitch or cluster")
	section := func(name string, found []error) {
		for _, err := range found {
			out = append(out, prefixSection(name, err))
		}
	}
	out = append(out, c.validateNode()...)

	// Most sections are the Config of another package, and have their own Validate method.
	all := reflect.ValueOf(c).Elem()
	for i := range all.NumField() {
		if s, ok := all.Field(i).Addr().Interface().(interface{ Validate() []error }); ok {
			section(all.Type().Field(i).Tag.Get("koanf"), s.Validate())
		}
	}
	section("native", c.Native.Limits.Validate())
	section("cluster", c.Cluster.Raft.Validate())
	peers := c.Cluster.Peer
	if peers.Advertise == c.advertised(peers.Listen) {
		peers.Advertise = "" // derived from two other keys, which are validated separately
	}
	section("cluster", peers.Validate())
	out.Want(isAddress(c.Native.Listen), "native.listen", c.Native.Listen, "host:port, such as 127.0.0.1:9313")
	ttl := c.Native.SessionTTL
	out.Want(ttl >= time.Minute && ttl <= 30*24*time.Hour, "native.session_ttl", ttl, "1m to 720h")
	out = append(out, c.validatePortNumbers()...)
	out = append(out, c.validateRequestSizes()...)
	switch c.Mode {
	case ModeCluster:
		out = append(out, c.validateCluster()...)
	case ModeLocalSwitch:
		out = append(out, c.validateLoopback()...)
		out.Want(!c.Cluster.Peer.Replica, "cluster.replica", true, "false in LocalSwitch; a read replica needs mode = cluster")
		if c.TLS.ClientName == tlsdoor.CommonName && c.TLS.ClientCAFile == "" {
			out = append(out, errs.Invalid("tls.client_ca_file", "",
				"a file with the CA certificates of clients, because the LocalSwitch CA does not issue client certificates"))
		}
	}
	return append(out, c.validatePortConflicts()...)
}

func (c *Config) validateNode() (out []error) {
	if c.Mode == ModeCluster && (c.Node.ID == "" || c.Node.ID == DefaultNodeID) {
		out = append(out, errs.New(errs.InvalidArgument, "node.id: cluster mode requires a unique ID for this node, such as n1").
			With(errs.Detail{Field: "node.id"}))
	} else if err := peer.CheckID("node.id", c.Node.ID); err != nil {
		out = append(out, err)
	}
	if !isHost(c.Node.Advertise) {
		out = append(out, errs.Invalid("node.advertise", c.Node.Advertise,
			"a host name or IP address, without a port, at which this node is reachable"))
	}
	return out
}

func (c *Config) validateCluster() (out []error) {
	if peer.CheckID("node.id", c.Node.ID) == nil && c.Node.ID != DefaultNodeID {
		for _, err := range c.Cluster.Peer.ValidateFor(c.Node.ID) {
			out = append(out, prefixSection("cluster", err))
		}
	}
	if c.Node.DataDir == "" {
		out = append(out, errs.New(errs.InvalidArgument, "node.data_dir: cluster mode requires a persistent data directory").
			With(errs.Detail{Field: "node.data_dir"}))
	}
	if c.Insecure && len(c.Cluster.Peer.Peers) == 0 && len(c.Cluster.Peer.Join) == 0 { // a secure node has joined already
		out = append(out, errs.New(errs.InvalidArgument,
			`cluster.peers: cluster mode requires the initial nodes (cluster.peers = ["n1=host:9311", ...]) or existing nodes to join (cluster.join)`).
			With(errs.Detail{Field: "cluster.peers"}))
	}
	return out
}

// requestSizes returns the settings that limit the size of one request.
func (c *Config) requestSizes() map[string]int64 {
	return map[string]int64{
		"http.max_body_bytes": c.HTTP.MaxBodyBytes, "native.max_frame_bytes": c.Native.Limits.MaxFrameBytes,
		"warehouse.etcd.max_request_bytes": c.Etcd.MaxRequestBytes,
		"config.max_import_bytes":          int64(c.Config.MaxImportBytes), "consul.max_body_bytes": c.Consul.MaxBodyBytes,
	}
}

// validateRequestSizes checks that the largest allowed request fits into the memory budget that all listeners share.
func (c *Config) validateRequestSizes() (out []error) {
	if size := c.Native.Limits.MaxFrameBytes; c.allowsLargeMessages() && size < wire.LargeFrameBytes {
		out = append(out, errs.Invalid("native.max_frame_bytes", size,
			"32 MiB or more while mq.max_message_bytes exceeds 8 MiB or mq.max_publish_bytes exceeds 12 MiB"))
	}

	maxBytes := c.Doors.LargestRequest()
	for key, size := range c.requestSizes() {
		if size > maxBytes {
			out = append(out, errs.Invalid(key, size, fmt.Sprintf("at most %d bytes, half of doors.memory_bytes", maxBytes)))
		}
	}
	return out
}

func isAddress(addr string) bool {
	_, port, err := net.SplitHostPort(addr)
	return err == nil && port != ""
}

// isHost reports whether host is empty, or a name or IP address that can be advertised.
func isHost(host string) bool {
	if ip := net.ParseIP(host); ip != nil {
		return !ip.IsUnspecified()
	}
	return len(host) <= 253 && ascii.IsAlnumOr(host, "-._")
}

// Warnings returns the warnings to show to the operator at every start.
func (c *Config) Warnings() []string {
	var out []string
	if c.Mode == ModeCluster && c.Insecure {
		out = append(out, "INSECURE: authentication and TLS are disabled. Anyone who can reach this node's ports can read and change all data.")
	}
	return out
}

// deriveDefaults sets the values that follow from other settings. It runs before validation.
func (c *Config) deriveDefaults() {
	c.Cluster.Peer.Advertise = cmp.Or(c.Cluster.Peer.Advertise, c.advertised(c.Cluster.Peer.Listen))
}

// HTTPAdvertise returns the address of the HTTP listener that is advertised to clients and other nodes.
func (c *Config) HTTPAdvertise() string { return cmp.Or(c.advertised(c.HTTP.Listen), c.HTTP.Listen) }

// NativeAdvertise returns the address of the client port that is advertised to clients and other nodes.
func (c *Config) NativeAdvertise() string {
	return cmp.Or(c.advertised(c.Native.Listen), c.Native.Listen)
}

// EtcdAdvertise returns the advertised address of the etcd listener, or "" to use its listen address.
// The port is 0 if it is chosen only at startup.
func (c *Config) EtcdAdvertise() string {
	_, port, err := net.SplitHostPort(c.Etcd.Listen)
	if c.Node.Advertise == "" || err != nil {
		return ""
	}
	return net.JoinHostPort(c.Node.Advertise, port)
}

// advertised joins node.advertise with the port of listen. It returns "" if either is unknown.
func (c *Config) advertised(listen string) string {
	_, port, err := net.SplitHostPort(listen)
	if c.Node.Advertise == "" || err != nil || port == "0" {
		return ""
	}
	return net.JoinHostPort(c.Node.Advertise, port)
}

// prefixSection qualifies the field names in err with the name of their section.
func prefixSection(section string, err error) error {
	e := errs.From(err)
	prefixed := errs.New(e.Code, "%s.%s", section, e.Message)
	if len(e.Details) == 0 {
		return errs.New(e.Code, "[%s] %s", section, e.Message).With(errs.Detail{Field: section})
	}
	for _, d := range e.Details {
		d.Field = section + "." + d.Field
		prefixed = prefixed.With(d)
	}
	return prefixed
}
