package nats

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"nekoq/cmd/nekoq/internal/credfile"
	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/natsserver"
	"nekoq/services/errs"
)

// requestTimeout outlasts the four seconds for which a cluster waits for the parts of a list.
const requestTimeout = 10 * time.Second

func connectOptions(o migrate.Options) ([]nats.Option, error) {
	urlHasUser, err := checkURLs(o.URL)
	if err != nil {
		return nil, err
	}

	var credentials []nats.Option
	if o.User != "" {
		credentials = append(credentials, nats.UserInfo(o.User, o.Password))
	}
	if o.Token != "" {
		credentials = append(credentials, nats.Token(o.Token))
	}
	if o.CredentialsFile != "" {
		option, err := readCredentials(o.CredentialsFile)
		if err != nil {
			return nil, errs.New(errs.InvalidArgument, "--source-creds: %v; it needs a .creds file, or a file with a user's nkey seed", err)
		}
		credentials = append(credentials, option)
	}
	if len(credentials) > 1 || (len(credentials) == 1 && urlHasUser) {
		return nil, errs.New(errs.InvalidArgument, "give only one of --source-user, --source-token, --source-creds and credentials in the URL")
	}

	// A reconnection would lose chunks, and might reach another server than the one that was identified.
	options := append(credentials, nats.Name("nekoq-migrate"), nats.NoReconnect(), nats.Timeout(requestTimeout))
	if o.TLS != nil {
		options = append(options, nats.Secure(o.TLS))
	}
	return options, nil
}

func checkURLs(urls string) (hasUser bool, err error) {
	for text := range strings.SplitSeq(urls, ",") {
		if text = strings.TrimSpace(text); !strings.Contains(text, "://") {
			text = "nats://" + text
		}

		u, err := url.Parse(text)
		if err != nil || u.Hostname() == "" || !slices.Contains([]string{"nats", "tls", "ws", "wss"}, u.Scheme) ||
			strings.TrimPrefix(u.Path, "/")+u.RawQuery+u.Fragment != "" {
			return false, errs.Invalid("URL", migrate.Redact(urls), "comma-separated nats://, tls://, ws:// or wss:// URLs without path or query")
		}
		hasUser = hasUser || u.User != nil
	}
	return hasUser, nil
}

func readCredentials(path string) (nats.Option, error) {
	content, err := credfile.Read(path)
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err // omit the path, which may be a seed given by mistake
	}
	switch {
	case err != nil:
		return nil, err
	case bytes.Contains(content, []byte("BEGIN NATS USER JWT")):
		return nats.UserCredentialBytes(content), nil
	}

	pair, err := nkeys.ParseDecoratedUserNKey(content)
	if err != nil {
		return nil, err
	}
	public, err := pair.PublicKey()
	return nats.Nkey(public, pair.Sign), err
}

// connection is a connection to the source. It serves one request at a time.
type connection struct {
	*nats.Conn
	jetStream
	account           string // empty if the server does not report it
	domain            string // of JetStream
	version           [2]int // major and minor
	hasAuthentication bool

	cancelRequest atomic.Pointer[context.CancelCauseFunc]
}

func (s *source) connect(ctx context.Context, run *migrate.Run) (err error) {
	c := &connection{}
	c.jetStream = jetStream{side: "NATS at " + run.Address, request: c.send}
	if c.Conn, err = nats.Connect(s.urls, append(slices.Clip(s.options), nats.ErrorHandler(c.onError))...); err != nil {
		return connectError(c.side, err)
	}
	s.Close()
	s.conn, c.hasAuthentication = c, c.AuthRequired() || s.hasCertificate

	if _, err := fmt.Sscanf(c.ConnectedServerVersion(), "%d.%d", &c.version[0], &c.version[1]); err != nil || !c.isAtLeast(2, 9) {
		return errs.New(errs.FailedPrecond, "%s has version %.20q; upgrade it to 2.9 or newer", c.side, c.ConnectedServerVersion())
	}

	var info struct{ Domain string }
	err = c.call(ctx, "INFO", nil, &info)
	c.domain = info.Domain
	if err != nil || !c.isAtLeast(2, 10) {
		return err
	}

	var user struct{ Data server.UserInfo }
	if response, err := c.send(ctx, "$SYS.REQ.USER.INFO", nil); err == nil && json.Unmarshal(response, &user) == nil {
		c.account = user.Data.Account
	}
	return nil
}

func connectError(side string, err error) error {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	switch {
	case errors.Is(err, nats.ErrAuthorization), errors.Is(err, nats.ErrAuthExpired), errors.Is(err, nats.ErrAuthRevoked),
		errors.Is(err, nats.ErrNkeysNotSupported):
		return errs.New(errs.Unauthenticated, "%s rejects the login (%v); check --source-user, --source-token or --source-creds", side, err)
	case untrusted, errors.Is(err, nats.ErrSecureConnWanted), errors.Is(err, nats.ErrTLS):
		return errs.New(errs.Unavailable, "cannot connect to %s: %v; check --source-ca and --source-cert", side, err)
	}
	return errs.New(errs.Unavailable, "cannot connect to %s: %v; check the URL's port (usually 4222), and --source-cert if the server verifies clients", side, err)
}

func (c *connection) send(ctx context.Context, subject string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c.cancelRequest.Store(&cancel)
	ctx, stop := context.WithTimeout(ctx, requestTimeout)
	defer stop()

	response, err := natsserver.Over(c.Conn)(ctx, subject, body)
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, nats.ErrPermissionViolation) {
		return nil, errs.New(errs.Forbidden, "%s: %v; the user must publish to $JS.> and subscribe to _INBOX.>", c.side, cause)
	}
	return response, err
}

// onError ends a request that the server has denied, and will not respond to.
func (c *connection) onError(_ *nats.Conn, _ *nats.Subscription, err error) {
	if cancel := c.cancelRequest.Load(); cancel != nil && errors.Is(err, nats.ErrPermissionViolation) {
		(*cancel)(err)
	}
}

func (c *connection) isAtLeast(major, minor int) bool {
	return slices.Compare(c.version[:], []int{major, minor}) >= 0
}

func (c *connection) canPause() bool { return c.isAtLeast(2, 11) }
