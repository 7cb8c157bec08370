package etcd

import (
	"cmp"
	"net"
	"net/url"
	"strings"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/errs"
)

const defaultPort = "2379"

// endpoint is the client URL of one member.
type endpoint struct{ scheme, address string }

// newCluster validates the options. Its errors do not repeat the URL, which may contain a password.
func newCluster(o migrate.Options) (*cluster, error) {
	c := &cluster{tls: o.TLS, user: o.User, password: o.Password, token: o.Token}
	for i, text := range strings.Split(o.URL, ",") {
		u, ok := parseURL(strings.TrimSpace(text), o.TLS != nil)
		if !ok {
			return nil, errs.New(errs.InvalidArgument, "etcd URL %d is not http://HOST:PORT or https://HOST:PORT; separate the members' URLs with commas", i+1)
		}

		if u.Scheme == "http" && o.TLS != nil {
			return nil, errs.New(errs.InvalidArgument, "--source-ca and --source-cert need https:// in etcd URL %d", i+1)
		}
		c.endpoints = append(c.endpoints, endpoint{u.Scheme, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), defaultPort))})

		if u.User != nil {
			password, _ := u.User.Password()
			if c.user != "" && (c.user != u.User.Username() || c.password != password) {
				return nil, errs.New(errs.InvalidArgument, "the credentials in etcd URL %d contradict others; give them once, with --source-user", i+1)
			}
			c.user, c.password = u.User.Username(), password
		}
	}

	if c.user != "" && c.token != "" {
		return nil, errs.New(errs.InvalidArgument, "--source-user and --source-token exclude each other")
	}
	return c, nil
}

// parseURL also accepts HOST:PORT, as etcdctl does.
func parseURL(text string, secure bool) (*url.URL, bool) {
	switch {
	case strings.Contains(text, "://"):
	case secure:
		text = "https://" + text
	default:
		text = "http://" + text
	}

	u, err := url.Parse(strings.TrimSuffix(text, "/"))
	if err != nil {
		return nil, false
	}
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	endsAfterHost := u.Path == "" && u.RawQuery == "" && u.Fragment == ""
	return u, isHTTP && u.Hostname() != "" && endsAfterHost
}
