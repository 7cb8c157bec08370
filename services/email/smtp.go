package email

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/mail"
	"net/netip"
	"net/smtp"
	"net/textproto"
	"os"
	"regexp"
	"slices"
	"strings"
)

// maxReplyBytes limits all that the server sends on a connection, including its certificates.
const maxReplyBytes = 256 << 10

type limitedConn struct {
	net.Conn
	replies io.Reader
}

func (c limitedConn) Read(p []byte) (int, error) { return c.replies.Read(p) }

// submit sends one message on its own connection.
func (c *Client) submit(ctx context.Context, from *mail.Address, to []string, m *Message) (err error) {
	conn, err := c.guard.Dial(ctx, "tcp", c.cfg.Address)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	replies := &io.LimitedReader{R: conn, N: maxReplyBytes}
	defer func() {
		if replies.N == 0 && err != nil && !isVerdict(err) {
			err = fmt.Errorf("its replies exceed the limit of %d KiB; check smtp.address", maxReplyBytes>>10)
		}
	}()

	session, err := c.greet(limitedConn{conn, replies})
	if err != nil {
		return err
	}
	if err := c.authenticate(session); err != nil {
		return err
	}
	err = transfer(session, from, to, m)
	_ = session.Quit() // The outcome is already known.
	return err
}

// greet starts a session that is encrypted as the settings require.
func (c *Client) greet(conn net.Conn) (*smtp.Client, error) {
	config, err := c.cfg.tlsConfig()
	if err != nil {
		return nil, err
	}
	if c.cfg.TLS == ImplicitTLS {
		conn = tls.Client(conn, config)
	}
	session, err := smtp.NewClient(conn, config.ServerName)
	if err != nil {
		return nil, err
	}

	hostname, _ := os.Hostname()
	if err := session.Hello(clientName(hostname, conn.LocalAddr())); err != nil || c.cfg.TLS != StartTLS {
		return session, err
	}
	if offered, _ := session.Extension("STARTTLS"); !offered {
		return nil, errors.New(`it does not offer STARTTLS; for a trusted relay without TLS, set smtp.tls = "none"`)
	}
	return session, session.StartTLS(config)
}

// fullName matches a domain name of several labels. The last one starts with a letter, unlike that of an IP address.
var fullName = regexp.MustCompile(`^(?i:([a-z0-9]([a-z0-9-]*[a-z0-9])?\.)+[a-z]([a-z0-9-]*[a-z0-9])?)$`)

// clientName returns the argument of EHLO: a fully qualified name, or else an address literal (RFC 5321, 4.1.4).
// Strict servers reject all email after a short host name.
func clientName(hostname string, local net.Addr) string {
	if fullName.MatchString(hostname) {
		return hostname
	}

	endpoint, err := netip.ParseAddrPort(local.String())
	if err != nil {
		return "[127.0.0.1]"
	}
	address := endpoint.Addr().Unmap().WithZone("")
	if address.Is6() {
		return "[IPv6:" + address.String() + "]"
	}
	return "[" + address.String() + "]"
}

func (c *Client) authenticate(session *smtp.Client) (err error) {
	if c.cfg.Username == "" {
		return nil
	}
	host, _, _ := net.SplitHostPort(c.cfg.Address)
	_, offered := session.Extension("AUTH")

	switch mechanisms := strings.Fields(strings.ToUpper(offered)); {
	case slices.Contains(mechanisms, "PLAIN"):
		err = session.Auth(smtp.PlainAuth("", c.cfg.Username, c.cfg.Password, host))
	case slices.Contains(mechanisms, "LOGIN"):
		err = session.Auth(&loginAuth{responses: []string{c.cfg.Username, c.cfg.Password}})
	default:
		return fmt.Errorf("smtp.username needs AUTH PLAIN or LOGIN, but the server offers %q", offered)
	}

	if reply, ok := errors.AsType[*textproto.Error](err); ok {
		// Only the text tells a wrong password from a provider that has switched passwords off.
		return fmt.Errorf("authentication failed: %d %s; check smtp.username and smtp.password", reply.Code, reply.Msg)
	}
	return err
}

// loginAuth is the LOGIN mechanism. It ignores the prompts, whose wording differs between servers.
type loginAuth struct{ responses []string }

func (*loginAuth) Start(*smtp.ServerInfo) (string, []byte, error) { return "LOGIN", nil, nil }

func (a *loginAuth) Next(_ []byte, more bool) (response []byte, err error) {
	if !more {
		return nil, nil
	}
	if len(a.responses) == 0 {
		return nil, errors.New("AUTH LOGIN asks for more than a user name and a password")
	}
	response, a.responses = []byte(a.responses[0]), a.responses[1:]
	return response, nil
}
