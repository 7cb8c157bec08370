package naming

import (
	"cmp"
	"context"
	"math"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"nekoq/internal/ascii"
	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
)

func itoa(n int) string { return strconv.Itoa(n) }

// maxRegistrations is how many instances one request may have.
const maxRegistrations = 1000

// checkID validates the ID of an instance or a client, or the name of a check.
func checkID(field, id string) error {
	if id == "" || len(id) > api.MaxName || !utf8.ValidString(id) ||
		strings.ContainsFunc(id, func(c rune) bool { return c < ' ' || c == 0x7f }) {
		return errs.Invalid(field, id, "1 to 255 bytes of text without control characters")
	}
	return nil
}

// checkArea returns area, or the root area if it is empty. It rejects an area that this node does not know.
func (s *Service) checkArea(field, area string) (string, error) {
	if area == "" || area == rootArea {
		return rootArea, nil
	}
	if s.deps.Levels(area) == nil {
		return "", errs.New(errs.NotFound, "%s: area %q not found", field, area).
			With(errs.Detail{Field: field, Value: area, Help: "create it, or omit the area to use the default area"})
	}
	return area, nil
}

// callerIP returns the IP address in given, or the caller's if given is empty. It is the default address
// of an instance.
func callerIP(ctx context.Context, given string) string {
	addr := cmp.Or(given, auth.FromContext(ctx).Addr)
	if host, _, err := net.SplitHostPort(addr); err == nil {
		addr = host
	}
	if ip, err := netip.ParseAddr(addr); err == nil {
		return ip.Unmap().WithZone("").String()
	}
	return "127.0.0.1" // an in-process call
}

// normalizer validates registrations and applies their defaults. The prefix parameter of its methods is
// prepended to field names in errors.
type normalizer struct {
	s      *Service
	cfg    *Config
	caller string
	times  api.Times
	areas  auth.AreaTree // of a draft, or nil
}

// checkArea is Service.checkArea for a request that may be part of a draft, which has a tree of its own.
func (n *normalizer) checkArea(field, area string) (string, error) {
	if n.areas != nil && area != "" && n.areas.Levels(area) != nil {
		return area, nil
	}
	return n.s.checkArea(field, area)
}

// CheckInstance returns an error if no node would accept an instance, whatever its settings.
func CheckInstance(service string, spec api.InstanceSpec) error {
	n := normalizer{cfg: &Config{MaxMetadata: math.MaxInt}, times: api.Times{Forever: true}}
	_, err := n.normalize("", &api.Registration{Service: service, InstanceSpec: spec}) // the root area needs no Service
	return err
}

func (n *normalizer) normalize(prefix string, r *api.Registration) (out registry.Registration, err error) {
	if err := api.CheckService(prefix+"service", r.Service); err != nil {
		return out, err
	}
	if out.Area, err = n.checkArea(prefix+"area", r.Area); err != nil {
		return out, err
	}
	in := r.InstanceSpec // copy, so that the request is not modified
	if err := n.normalizeEndpoint(prefix, &in); err != nil {
		return out, err
	}
	if err := n.checkAttributes(prefix, &in); err != nil {
		return out, err
	}
	if in.Checks, err = normalizeChecks(prefix, in.Checks); err != nil {
		return out, err
	}
	if in.Persistent && slices.ContainsFunc(in.Checks, isTTL) {
		return out, errs.Invalid(prefix+"checks.type", "ttl",
			"http, tcp or grpc for a persistent instance; only ephemeral instances support ttl checks")
	}
	if !in.Persistent && slices.ContainsFunc(in.Checks, isStatic) {
		return out, errs.Invalid(prefix+"checks.type", api.StaticCheck, "ttl for an ephemeral instance; only persistent instances support static checks")
	}

	for i := range in.Checks {
		if in.Persistent && in.Checks[i].CheckOptions != (api.CheckOptions{}) {
			return out, errEphemeralOptions(prefix + "checks")
		}
	}

	out.Service, out.Spec = r.Service, &in
	out.Times, err = n.heartbeatTimeouts(&in)
	return out, err
}

func errEphemeralOptions(field string) error {
	return errs.New(errs.InvalidArgument,
		"%s: follow_redirects, tls, tls_server_name, localhost, warn_after and undamped are for the checks of ephemeral instances; "+
			"omit them, or register the instance with forever = true", field).With(errs.Detail{Field: field})
}

// normalizeEndpoint validates the addresses, ports and ID, and applies their defaults. The default ID is
// address:port.
func (n *normalizer) normalizeEndpoint(prefix string, in *api.InstanceSpec) error {
	if len(in.Addresses) > api.MaxAddresses {
		return errs.Invalid(prefix+"addresses", len(in.Addresses), "up to 8 addresses")
	}
	if len(in.Addresses) == 0 {
		in.Addresses = []string{n.caller}
	}
	for i, given := range in.Addresses {
		address, ok := n.normalizeAddress(given)
		if !ok {
			return errs.Invalid(prefix+"addresses", given, "an IPv4 or IPv6 address or a host name, without a port")
		}
		if address != given {
			in.Addresses = slices.Clone(in.Addresses) // do not modify the request's slice
			in.Addresses[i] = address
		}
	}

	if in.Port < 0 || in.Port > 65535 {
		return errs.Invalid(prefix+"port", in.Port, "0 to 65535")
	}
	if len(in.Ports) > api.MaxPorts {
		return errs.Invalid(prefix+"ports", len(in.Ports), "up to 64 ports")
	}
	for i, p := range in.Ports {
		if !isLabel(p.Name) {
			return errs.Invalid(prefix+"ports.name", p.Name, "1 to 63 letters, digits and -")
		}
		if p.Port < 1 || p.Port > 65535 {
			return errs.Invalid(prefix+"ports.port", p.Port, "1 to 65535")
		}
		if slices.ContainsFunc(in.Ports[:i], func(o api.Port) bool { return strings.EqualFold(o.Name, p.Name) }) {
			return errs.Invalid(prefix+"ports.name", p.Name, "unique names")
		}
	}
	if in.Port == 0 && len(in.Ports) > 0 {
		in.Port = in.Ports[0].Port
	}

	if in.ID == "" {
		in.ID = hostPort(in)
	}
	return checkID(prefix+"id", in.ID)
}

// IsWildcard reports whether an address of a registration stands for that of the caller.
func IsWildcard(address string) bool {
	switch address {
	case "", "*", "0.0.0.0", "::", "[::]":
		return true
	}
	return false
}

// normalizeAddress returns the canonical form of an address. A wildcard is replaced by the caller's address.
func (n *normalizer) normalizeAddress(given string) (address string, ok bool) {
	if IsWildcard(given) {
		return n.caller, true
	}

	bare := strings.Trim(given, "[]")
	switch ip, err := netip.ParseAddr(bare); {
	case err != nil:
		return given, isHost(given)
	case ip.Is4():
		return bare, true
	default:
		return ip.String(), true
	}
}

func isHost(name string) bool {
	if len(name) > 253 {
		return false
	}
	for label := range strings.SplitSeq(strings.TrimSuffix(name, "."), ".") {
		if !isLabel(strings.ReplaceAll(label, "_", "-")) {
			return false
		}
	}
	return true
}

func isLabel(name string) bool {
	return name != "" && len(name) <= 63 && ascii.IsAlnumOr(name, "-")
}

func (n *normalizer) checkAttributes(prefix string, in *api.InstanceSpec) error {
	if w := in.Weight; w != nil && !isWeight(*w) {
		return errs.Invalid(prefix+"weight", *w, "0 to 10000")
	}
	if len(in.Tags) > api.MaxTagCount {
		return errs.Invalid(prefix+"tags", len(in.Tags), "up to 1024 tags")
	}
	for _, tag := range in.Tags {
		if len(tag) > api.MaxTagBytes || !utf8.ValidString(tag) {
			return errs.Invalid(prefix+"tags", tag, "up to 16 KiB of text")
		}
	}
	if !isShortText(in.Version) {
		return errs.Invalid(prefix+"version", in.Version, "up to 255 bytes of text")
	}
	if !isShortText(in.Zone) {
		return errs.Invalid(prefix+"zone", in.Zone, "up to 255 bytes of text")
	}

	size := 0
	for name, value := range in.Metadata {
		if name == "" || !utf8.ValidString(name) || !utf8.ValidString(value) {
			return errs.Invalid(prefix+"metadata", name, "UTF-8 keys and values, and no empty key")
		}
		size += len(name) + len(value)
	}
	if size > n.cfg.MaxMetadata {
		return errs.New(errs.TooLarge, "%smetadata: %d bytes are over the limit of naming.max_metadata_bytes = %d",
			prefix, size, n.cfg.MaxMetadata).
			With(errs.Detail{Field: prefix + "metadata", Value: itoa(size) + " bytes", Limit: itoa(n.cfg.MaxMetadata) + " bytes"})
	}
	if len(in.Data) > api.MaxData || !utf8.ValidString(in.Data) {
		return errs.New(errs.TooLarge, "%sdata: %d bytes; want up to 64 KiB of text", prefix, len(in.Data)).
			With(errs.Detail{Field: prefix + "data", Value: itoa(len(in.Data)) + " bytes", Limit: "65536 bytes of text"})
	}
	return nil
}

func isShortText(text string) bool { return len(text) <= api.MaxTag && utf8.ValidString(text) }

func isWeight(w float64) bool { return w >= 0 && w <= api.MaxWeight && !math.IsNaN(w) }

// maxChecks is how many checks an instance may have.
const maxChecks = 64

// maxTTL is ten years, which registry.Timeouts can hold.
const maxTTL = 10 * 365 * 24 * time.Hour

// normalizeChecks validates checks, and returns a copy with the defaults applied.
func normalizeChecks(prefix string, list []api.Check) ([]api.Check, error) {
	if len(list) > maxChecks {
		return nil, errs.Invalid(prefix+"checks", len(list), "up to 64 checks")
	}
	list = slices.Clone(list)
	for i := range list {
		x := &list[i]
		if err := normalizeCheck(prefix+"checks.", x); err != nil {
			return nil, err
		}
		if slices.ContainsFunc(list[:i], func(o api.Check) bool { return o.Name == x.Name }) {
			return nil, errs.Invalid(prefix+"checks.name", x.Name, "unique names")
		}
	}
	return list, nil
}

// isHTTPTarget reports whether target is empty, a path on the instance, or an http or https URL.
func isHTTPTarget(target string) bool {
	if target == "" || strings.HasPrefix(target, "/") {
		return true
	}
	u, err := url.Parse(target)
	if err != nil || u.Host == "" {
		return false
	}
	return u.Scheme == "http" || u.Scheme == "https"
}

func normalizeCheck(prefix string, x *api.Check) error {
	switch x.Type {
	case "ttl", "tcp", "grpc", api.StaticCheck:
	case "http":
		if !isHTTPTarget(x.Target) {
			return errs.Invalid(prefix+"target", outgoing.RedactURL(x.Target), "an http or https URL, or a path on the instance")
		}
	default:
		return errs.Invalid(prefix+"type", x.Type, "http, tcp, grpc, ttl or static")
	}
	if _, ok := x.Headers[secretsHeader]; ok {
		return errs.Invalid(prefix+"headers", secretsHeader, "valid header names")
	}
	x.Name = cmp.Or(x.Name, x.Type)
	if err := checkID(prefix+"name", x.Name); err != nil {
		return err
	}

	x.Interval = cmp.Or(x.Interval, operation.Duration(10*time.Second))
	x.Timeout = cmp.Or(x.Timeout, min(operation.Duration(5*time.Second), x.Interval))
	x.Passes = cmp.Or(x.Passes, 1)
	x.Failures = cmp.Or(x.Failures, 3)
	minInterval := time.Second
	maxInterval := 24 * time.Hour
	if isTTL(*x) {
		minInterval = 100 * time.Millisecond
		maxInterval = maxTTL
	}
	for _, d := range []struct {
		field     string
		v         operation.Duration
		low, high time.Duration
	}{
		{"interval", x.Interval, minInterval, maxInterval},
		{"timeout", x.Timeout, time.Millisecond, 24 * time.Hour},
		{"remove_after", x.RemoveAfter, 0, 30 * 24 * time.Hour},
	} {
		if time.Duration(d.v) < d.low || time.Duration(d.v) > d.high {
			return errs.Invalid(prefix+d.field, d.v, d.low.String()+" to "+d.high.String())
		}
	}
	if x.Passes < 1 || x.Passes > 100 || x.Failures < 1 || x.Failures > 100 {
		return errs.Invalid(prefix+"passes", itoa(x.Passes)+" and "+itoa(x.Failures)+" failures", "1 to 100 each")
	}
	if x.WarnAfter < 0 || x.WarnAfter > x.Failures {
		return errs.Invalid(prefix+"warn_after", x.WarnAfter, "0 to failures = "+itoa(x.Failures))
	}
	if _, err := netip.ParseAddr(x.Localhost); err != nil && x.Localhost != "" && !isHost(x.Localhost) {
		return errs.Invalid(prefix+"localhost", x.Localhost, "an IPv4 or IPv6 address or a host name, without a port")
	}
	switch x.Initial {
	case "", api.Passing, api.Warning, api.Critical:
		return nil
	}
	return errs.Invalid(prefix+"initial", x.Initial, "passing, warning or critical")
}

// heartbeatTimeouts returns the timeouts of an instance. If the request sets none and the instance has a
// ttl check, the timeouts come from that check, whose reports act as heartbeats.
func (n *normalizer) heartbeatTimeouts(in *api.InstanceSpec) (out registry.Timeouts, err error) {
	t := n.times
	if t.Forever {
		if t.UnhealthyAfter != 0 || t.RemoveAfter != 0 {
			return out, errs.Invalid("forever", true, "no unhealthy_after or remove_after together with forever")
		}
		return out, nil
	}
	if i := slices.IndexFunc(in.Checks, isTTL); i >= 0 && t == (api.Times{}) {
		return registry.Timeouts{Unhealthy: tenths(in.Checks[i].Interval), Remove: tenths(in.Checks[i].RemoveAfter)}, nil
	}

	remove := cmp.Or(t.RemoveAfter, operation.Duration(n.cfg.RemoveAfter))
	unhealthy := cmp.Or(t.UnhealthyAfter, min(operation.Duration(n.cfg.UnhealthyAfter), remove))
	if t.RemoveAfter == 0 {
		remove = max(remove, unhealthy)
	}
	if time.Duration(unhealthy) < time.Second || time.Duration(unhealthy) > 24*time.Hour {
		return out, errs.Invalid("unhealthy_after", unhealthy, "1s to 24h")
	}
	if remove < unhealthy || time.Duration(remove) > 30*24*time.Hour {
		return out, errs.Invalid("remove_after", remove, "unhealthy_after = "+unhealthy.String()+" to 720h")
	}
	return registry.Timeouts{Unhealthy: tenths(unhealthy), Remove: tenths(remove)}, nil
}

func isTTL(c api.Check) bool { return c.Type == "ttl" }

func isStatic(c api.Check) bool { return c.Type == api.StaticCheck }

func tenths(d operation.Duration) uint32 { return uint32(time.Duration(d) / (100 * time.Millisecond)) }
