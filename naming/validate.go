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

// checkID refuses what is not the id of an instance or a client.
func checkID(field, id string) error {
	if id == "" || len(id) > api.MaxName || !utf8.ValidString(id) || strings.ContainsFunc(id, func(c rune) bool { return c < ' ' || c == 0x7f }) {
		return errs.Invalid(field, id, "1 to 255 bytes of text without control characters")
	}
	return nil
}

// checkArea gives the area that is meant, which must be one that this node knows.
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

// callerOf is the address of who asks, for instances that do not say theirs.
func callerOf(ctx context.Context, given string) string {
	addr := cmp.Or(given, auth.FromContext(ctx).Addr)
	if host, _, err := net.SplitHostPort(addr); err == nil {
		addr = host
	}
	if ip, err := netip.ParseAddr(addr); err == nil {
		return ip.Unmap().WithZone("").String()
	}
	return "127.0.0.1" // within the process
}

// completer checks registrations and fills in what they leave out.
type completer struct {
	s      *Service
	cfg    *Config
	caller string
	times  api.Times
}

func (c *completer) complete(at string, r *api.Registration) (out registry.Registering, err error) {
	if err := api.CheckService(at+"service", r.Service); err != nil {
		return out, err
	}
	if out.Area, err = c.s.checkArea(at+"area", r.Area); err != nil {
		return out, err
	}
	in := r.InstanceSpec // the caller keeps its own
	if err := c.completePlace(at, &in); err != nil {
		return out, err
	}
	if err := c.checkRest(at, &in); err != nil {
		return out, err
	}
	if in.Checks, err = completeChecks(at, in.Checks); err != nil {
		return out, err
	}
	if in.Persistent && slices.ContainsFunc(in.Checks, isTTL) {
		return out, errs.Invalid(at+"checks.type", "ttl", "http, tcp or grpc for a persistent instance; only ephemeral instances support ttl checks")
	}

	for i := range in.Checks {
		if in.Persistent && in.Checks[i].CheckOptions != (api.CheckOptions{}) {
			return out, errEphemeralOptions(at + "checks")
		}
	}

	out.Service, out.Spec = r.Service, &in
	out.Times, err = c.timesOf(&in)
	return out, err
}

func errEphemeralOptions(field string) error {
	return errs.New(errs.InvalidArgument, "%s: follow_redirects, tls, tls_server_name, localhost, warn_after and undamped are for the checks of ephemeral instances; "+
		"omit them, or register the instance with forever = true", field).With(errs.Detail{Field: field})
}

// completePlace settles addresses, ports and the id, which may follow from them.
func (c *completer) completePlace(at string, in *api.InstanceSpec) error {
	if len(in.Addresses) > api.MaxAddresses {
		return errs.Invalid(at+"addresses", len(in.Addresses), "up to 8 addresses")
	}
	if len(in.Addresses) == 0 {
		in.Addresses = []string{c.caller}
	}
	for i, given := range in.Addresses {
		address, ok := c.normalizeAddress(given)
		if !ok {
			return errs.Invalid(at+"addresses", given, "an IPv4 or IPv6 address or a host name, without a port")
		}
		if address != given {
			in.Addresses = slices.Clone(in.Addresses) // the caller keeps its own
			in.Addresses[i] = address
		}
	}

	if in.Port < 0 || in.Port > 65535 {
		return errs.Invalid(at+"port", in.Port, "0 to 65535")
	}
	if len(in.Ports) > api.MaxPorts {
		return errs.Invalid(at+"ports", len(in.Ports), "up to 64 ports")
	}
	for i, p := range in.Ports {
		if !isLabel(p.Name) {
			return errs.Invalid(at+"ports.name", p.Name, "1 to 63 letters, digits and -")
		}
		if p.Port < 1 || p.Port > 65535 {
			return errs.Invalid(at+"ports.port", p.Port, "1 to 65535")
		}
		if slices.ContainsFunc(in.Ports[:i], func(o api.Port) bool { return strings.EqualFold(o.Name, p.Name) }) {
			return errs.Invalid(at+"ports.name", p.Name, "unique names")
		}
	}
	if in.Port == 0 && len(in.Ports) > 0 {
		in.Port = in.Ports[0].Port
	}

	if in.ID == "" {
		in.ID = net.JoinHostPort(in.Addresses[0], itoa(in.Port))
	}
	return checkID(at+"id", in.ID)
}

// normalizeAddress gives the one way to write an address. Those that mean "any" are the caller's.
func (c *completer) normalizeAddress(given string) (address string, ok bool) {
	switch given {
	case "", "*", "0.0.0.0", "::", "[::]":
		return c.caller, true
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
	if name == "" || len(name) > 63 {
		return false
	}
	for i := range len(name) {
		c := name[i]
		if !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '-') {
			return false
		}
	}
	return true
}

func (c *completer) checkRest(at string, in *api.InstanceSpec) error {
	if w := in.Weight; w != nil && !isWeight(*w) {
		return errs.Invalid(at+"weight", *w, "0 to 10000")
	}
	if len(in.Tags) > api.MaxTagCount {
		return errs.Invalid(at+"tags", len(in.Tags), "up to 1024 tags")
	}
	for _, tag := range in.Tags {
		if len(tag) > api.MaxTagBytes || !utf8.ValidString(tag) {
			return errs.Invalid(at+"tags", tag, "up to 16 KiB of text")
		}
	}
	if !isShortText(in.Version) {
		return errs.Invalid(at+"version", in.Version, "up to 255 bytes of text")
	}
	if !isShortText(in.Zone) {
		return errs.Invalid(at+"zone", in.Zone, "up to 255 bytes of text")
	}

	size := 0
	for name, value := range in.Metadata {
		if name == "" || !utf8.ValidString(name) || !utf8.ValidString(value) {
			return errs.Invalid(at+"metadata", name, "UTF-8 keys and values, and no empty key")
		}
		size += len(name) + len(value)
	}
	if size > c.cfg.MaxMetadata {
		return errs.New(errs.TooLarge, "%smetadata: %d bytes are over the limit of naming.max_metadata_bytes = %d", at, size, c.cfg.MaxMetadata).
			With(errs.Detail{Field: at + "metadata", Value: itoa(size) + " bytes", Limit: itoa(c.cfg.MaxMetadata) + " bytes"})
	}
	if len(in.Data) > api.MaxData || !utf8.ValidString(in.Data) {
		return errs.New(errs.TooLarge, "%sdata: %d bytes; want up to 64 KiB of text", at, len(in.Data)).
			With(errs.Detail{Field: at + "data", Value: itoa(len(in.Data)) + " bytes", Limit: "65536 bytes of text"})
	}
	return nil
}

func isShortText(text string) bool { return len(text) <= api.MaxTag && utf8.ValidString(text) }

func isWeight(w float64) bool { return w >= 0 && w <= api.MaxWeight && !math.IsNaN(w) }

// maxChecks is how many checks an instance may have.
const maxChecks = 64

// maxTTL is ten years, which registry.Times can hold.
const maxTTL = 10 * 365 * 24 * time.Hour

// completeChecks checks them and fills in their defaults.
func completeChecks(at string, list []api.Check) ([]api.Check, error) {
	if len(list) > maxChecks {
		return nil, errs.Invalid(at+"checks", len(list), "up to 64 checks")
	}
	list = slices.Clone(list)
	for i := range list {
		x := &list[i]
		if err := completeCheck(at+"checks.", x); err != nil {
			return nil, err
		}
		if slices.ContainsFunc(list[:i], func(o api.Check) bool { return o.Name == x.Name }) {
			return nil, errs.Invalid(at+"checks.name", x.Name, "unique names")
		}
	}
	return list, nil
}

func completeCheck(at string, x *api.Check) error {
	switch x.Type {
	case "ttl", "tcp", "grpc":
	case "http":
		if u, err := url.Parse(x.Target); x.Target != "" && (err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "") && !strings.HasPrefix(x.Target, "/") {
			return errs.Invalid(at+"target", outgoing.RedactURL(x.Target), "an http or https URL, or a path on the instance")
		}
	default:
		return errs.Invalid(at+"type", x.Type, "http, tcp, grpc or ttl")
	}
	x.Name = cmp.Or(x.Name, x.Type)
	if err := checkID(at+"name", x.Name); err != nil {
		return err
	}

	x.Interval = cmp.Or(x.Interval, operation.Duration(10*time.Second))
	x.Timeout = cmp.Or(x.Timeout, min(operation.Duration(5*time.Second), x.Interval))
	x.Passes, x.Failures = cmp.Or(x.Passes, 1), cmp.Or(x.Failures, 3)
	minInterval, maxInterval := time.Second, 24*time.Hour
	if isTTL(*x) {
		minInterval, maxInterval = 100*time.Millisecond, maxTTL
	}
	for _, d := range []struct {
		field     string
		v         operation.Duration
		low, high time.Duration
	}{
		{"interval", x.Interval, minInterval, maxInterval}, {"timeout", x.Timeout, time.Millisecond, 24 * time.Hour}, {"remove_after", x.RemoveAfter, 0, 30 * 24 * time.Hour},
	} {
		if time.Duration(d.v) < d.low || time.Duration(d.v) > d.high {
			return errs.Invalid(at+d.field, d.v, d.low.String()+" to "+d.high.String())
		}
	}
	if x.Passes < 1 || x.Passes > 100 || x.Failures < 1 || x.Failures > 100 {
		return errs.Invalid(at+"passes", itoa(x.Passes)+" and "+itoa(x.Failures)+" failures", "1 to 100 each")
	}
	if x.WarnAfter < 0 || x.WarnAfter > x.Failures {
		return errs.Invalid(at+"warn_after", x.WarnAfter, "0 to failures = "+itoa(x.Failures))
	}
	if _, err := netip.ParseAddr(x.Localhost); err != nil && x.Localhost != "" && !isHost(x.Localhost) {
		return errs.Invalid(at+"localhost", x.Localhost, "an IPv4 or IPv6 address or a host name, without a port")
	}
	switch x.Initial {
	case "", api.Passing, api.Warning, api.Critical:
		return nil
	}
	return errs.Invalid(at+"initial", x.Initial, "passing, warning or critical")
}

// timesOf gives how long the client of an instance may be silent. Where it has a ttl check and
// says nothing else, reports take the place of heartbeats.
func (c *completer) timesOf(in *api.InstanceSpec) (out registry.Times, err error) {
	t := c.times
	if t.Forever {
		if t.UnhealthyAfter != 0 || t.RemoveAfter != 0 {
			return out, errs.Invalid("forever", true, "no unhealthy_after or remove_after together with forever")
		}
		return out, nil
	}
	if i := slices.IndexFunc(in.Checks, isTTL); i >= 0 && t == (api.Times{}) {
		return registry.Times{Unhealthy: tenths(in.Checks[i].Interval), Remove: tenths(in.Checks[i].RemoveAfter)}, nil
	}

	remove := cmp.Or(t.RemoveAfter, operation.Duration(c.cfg.RemoveAfter))
	unhealthy := cmp.Or(t.UnhealthyAfter, min(operation.Duration(c.cfg.UnhealthyAfter), remove))
	if t.RemoveAfter == 0 {
		remove = max(remove, unhealthy)
	}
	if time.Duration(unhealthy) < time.Second || time.Duration(unhealthy) > 24*time.Hour {
		return out, errs.Invalid("unhealthy_after", unhealthy, "1s to 24h")
	}
	if remove < unhealthy || time.Duration(remove) > 30*24*time.Hour {
		return out, errs.Invalid("remove_after", remove, "unhealthy_after = "+unhealthy.String()+" to 720h")
	}
	return registry.Times{Unhealthy: tenths(unhealthy), Remove: tenths(remove)}, nil
}

func isTTL(c api.Check) bool { return c.Type == "ttl" }

func tenths(d operation.Duration) uint32 { return uint32(time.Duration(d) / (100 * time.Millisecond)) }
