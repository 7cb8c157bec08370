package rabbitmq

import (
	"cmp"
	"crypto/tls"
	"net"
	"net/url"
	"strings"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/errs"
)

// address says how to reach the broker.
type address struct {
	management *url.URL // without /api
	amqp       string   // host:port, or empty to ask the management API
	amqpTLS    bool
	tls        *tls.Config

	user, password string
	scope
}

const urlForms = "amqp[s]://HOST[:PORT][/VHOST], or http[s]://HOST:PORT[/VHOST] of the management API, without a query; " +
	"percent-encode special characters in a password or virtual host"

func parseAddress(o migrate.Options) (*address, error) {
	u, ok := parseURL(o.URL)
	if !ok || (strings.Count(u.EscapedPath(), "/") > 1 && u.Path != "//") { // Celery writes the default virtual host as //
		return nil, errs.Invalid("URL", migrate.Redact(o.URL), urlForms)
	}

	a := &address{scope: scope{strings.TrimPrefix(u.Path, "/"), o.Into}, tls: o.TLS, amqpTLS: strings.HasSuffix(u.Scheme, "s")}
	onPort := func(port string) string { return net.JoinHostPort(u.Hostname(), port) }
	switch u.Scheme {
	case "amqp":
		a.amqp, a.management = onPort(cmp.Or(u.Port(), "5672")), &url.URL{Scheme: "http", Host: onPort("15672")}
	case "amqps":
		a.amqp, a.management = onPort(cmp.Or(u.Port(), "5671")), &url.URL{Scheme: "https", Host: onPort("15671")}
	case "http", "https":
		a.management = &url.URL{Scheme: u.Scheme, Host: u.Host}
	default:
		return nil, errs.Invalid("URL", migrate.Redact(o.URL), urlForms)
	}

	if o.Management != "" {
		m, ok := parseURL(o.Management)
		isHTTP := ok && (m.Scheme == "http" || m.Scheme == "https")
		if !isHTTP || m.User != nil || a.amqp == "" {
			return nil, errs.Invalid("--source-management", migrate.Redact(o.Management), "http[s]://HOST:PORT[/PREFIX] without credentials, beside an amqp[s] URL")
		}
		a.management = m
	}
	if o.TLS != nil && !a.amqpTLS && a.management.Scheme != "https" {
		return nil, errs.New(errs.InvalidArgument, "--source-ca and --source-cert need an amqps or https URL")
	}

	switch {
	case a.into != "" && a.virtualHost == "":
		return nil, errs.New(errs.InvalidArgument, "--into needs one virtual host as the path of the URL; write / as %%2F")
	case o.Token != "":
		return nil, errs.New(errs.InvalidArgument, "--source-token is not supported for RabbitMQ; use --source-user")
	case o.User != "":
		a.user, a.password = o.User, o.Password
	case u.User != nil:
		a.user = u.User.Username()
		a.password, _ = u.User.Password()
	default:
		a.user, a.password = "guest", "guest" // as in RabbitMQ's clients
	}
	return a, nil
}

// parseURL returns no error, since that could quote a password. So could the parts of a URL with @ in its path.
func parseURL(text string) (*url.URL, bool) {
	u, err := url.Parse(text)
	return u, err == nil && u.Hostname() != "" && u.RawQuery == "" && u.Fragment == "" && !strings.Contains(u.EscapedPath(), "@")
}
