package doors

import (
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"nekoq/services/errs"
)

// ProtectPages protects an HTTP listener from malicious web pages in a browser that can reach it.
//
// Browsers send simple requests, such as a POST of text/plain, to any address without a preflight;
// http.CrossOriginProtection rejects those that write. A page whose host name was made to resolve to
// 127.0.0.1 (DNS rebinding) passes as same-origin, so a listener on a loopback address accepts no host
// names except localhost and those in the setting doors.names.
//
// addr is the listen address. ServeHTTP already applies ProtectPages, so only handlers that are served in
// another way need it.
func (d *Door) ProtectPages(addr net.Addr, next http.Handler, reject Refuse) http.Handler {
	names := d.guard.cfg.Names
	loopback := isLoopback(addr)

	origins := http.NewCrossOriginProtection()
	for _, name := range names {
		for _, scheme := range []string{"http://", "https://"} {
			_ = origins.AddTrustedOrigin(scheme + name) // Config.Validate has checked the name
		}
	}

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if loopback && !isAllowedHost(r.Host, names) {
			reject(w, r, errs.New(errs.Forbidden, "Host: %q is neither an IP address nor localhost, and this port listens only on loopback; "+
				"if the name is yours, add it to the setting doors.names", r.Host).
				With(errs.Detail{Field: "Host", Value: r.Host, Limit: "an IP address, localhost or a name in doors.names", Help: "set doors.names"}))
			return
		}
		if origins.Check(r) != nil {
			origin := r.Header.Get("Origin")
			reject(w, r, errs.New(errs.Forbidden, "Origin: a web page from %q may not write to %q; "+
				"a reverse proxy must forward the Host header, or its name must be in the setting doors.names", origin, r.Host).
				With(errs.Detail{
					Field: "Origin",
					Value: origin,
					Limit: "the origin of this server, or a name in doors.names",
					Help:  "set doors.names",
				}))
			return
		}
		next.ServeHTTP(w, r)
	})
}

func isLoopback(addr net.Addr) bool {
	tcp, ok := addr.(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}

// isAllowedHost reports whether a Host header cannot result from DNS rebinding: it is an IP address,
// localhost, one of names, or empty, which browsers never send.
func isAllowedHost(host string, names []string) bool {
	if _, err := netip.ParseAddrPort(host); err == nil || host == "" {
		return true
	}
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	if _, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
		return true
	}

	isHost := func(name string) bool { return strings.EqualFold(name, strings.TrimSuffix(host, ".")) }
	return isHost("localhost") || slices.ContainsFunc(names, isHost)
}
