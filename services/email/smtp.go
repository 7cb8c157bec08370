package email

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/smtp"
	"net/textproto"
	"os"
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
func (c *Client) submit(ctx context.Context, from string, to []string, message []byte) (err error) {
	conn, err := c.guard.Dial(ctx, "tcp", c.cfg.Address)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	replies := &io.LimitedReader{R: conn, N: maxReplyBytes}
	defer func() {
		if replies.N == 0 && err != nil && !errors.Is(err, ErrRejected) {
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
	err = transfer(session, from, to, message)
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
	if err := session.Hello(cmp.Or(hostname, "localhost")); err != nil || c.cfg.TLS != StartTLS {
		return session, err
	}
	if offered, _ := session.Extension("STARTTLS"); !offered {
		return nil, errors.New(`it does not offer STARTTLS; for a trusted relay without TLS, set smtp.tls = "none"`)
	}
	return session, session.StartTLS(config)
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

	if reply, ok := errors.AsType[*textproto.Error](err); ok { // Its text may quote the credentials.
		return fmt.Errorf("authentication failed with code %d; check smtp.username and smtp.password", reply.Code)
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

// transfer runs one mail transaction. A recipient that is rejected permanently does not keep the message
// from the others. One that is deferred defers all, so that the retry sends no duplicates.
func transfer(session *smtp.Client, from string, to []string, message []byte) error {
	if offered, _ := session.Extension("SMTPUTF8"); !offered && !isASCII(from+strings.Join(to, "")) {
		return fmt.Errorf("%w: an address is not ASCII, and the server does not offer SMTPUTF8", ErrRejected)
	}
	if err := session.Mail(from); err != nil {
		return fmt.Errorf("sender %s: %w", from, err) // This is retried, because new settings can fix it.
	}

	var rejected []error
	for _, recipient := range to {
		if err := classify("recipient "+recipient, session.Rcpt(recipient)); errors.Is(err, ErrRejected) {
			rejected = append(rejected, err)
		} else if err != nil {
			return err
		}
	}
	if len(rejected) < len(to) {
		if err := writeData(session, message); err != nil {
			return classify("message", err)
		}
	}
	return errors.Join(rejected...)
}

func writeData(session *smtp.Client, message []byte) error {
	data, err := session.Data()
	if err != nil {
		return err
	}
	if _, err := data.Write(message); err != nil {
		return err
	}
	return data.Close()
}

// classify adds ErrRejected to a permanent negative reply, unless that asks for authentication (530).
func classify(subject string, err error) error {
	if err == nil {
		return nil
	}
	if reply, ok := errors.AsType[*textproto.Error](err); ok && reply.Code/100 == 5 && reply.Code != 530 {
		return fmt.Errorf("%s %w: %w", subject, ErrRejected, err)
	}
	return fmt.Errorf("%s: %w", subject, err)
}
