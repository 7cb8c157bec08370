// Package email submits plain-text messages to the SMTP server of the settings. It stores nothing and does
// not retry; the alert engine does both.
//
// A Client is safe for concurrent use. A nil Client has no server.
package email

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/mail"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"nekoq/services/errs"
	"nekoq/services/outgoing"
)

const (
	sendTimeout    = time.Minute
	maxConnections = 3 // Providers limit the concurrent connections of an account.
)

// ErrRejected marks a failure after which the message must not be sent again: the server has refused it or
// some of its recipients for good. The other recipients have received it.
var ErrRejected = errors.New("rejected permanently")

// Client sends email through one server.
type Client struct {
	cfg         Config
	guard       *outgoing.Guard
	connections *semaphore.Weighted
}

// New returns a client with valid settings.
func New(cfg Config, guard *outgoing.Guard) *Client {
	return &Client{cfg: cfg, guard: guard, connections: semaphore.NewWeighted(maxConnections)}
}

// Recipients parses a list of addresses, and fails unless the settings allow sending to all of them.
func (c *Client) Recipients(field, list string) ([]string, error) {
	recipients, err := ParseRecipients(field, list)
	if err != nil {
		return nil, err
	}
	if c == nil || c.cfg.Address == "" {
		return nil, errs.New(errs.FailedPrecond, "%s: this node has no SMTP server; set smtp.address and smtp.from on every node", field).
			With(errs.Detail{Field: field})
	}

	if len(c.cfg.Domains) == 0 {
		return recipients, nil
	}

	for _, recipient := range recipients {
		isDomain := func(domain string) bool { return strings.EqualFold(domain, domainOf(recipient)) }
		if !slices.ContainsFunc(c.cfg.Domains, isDomain) {
			return nil, errs.Invalid(field, recipient, "an address at "+strings.Join(c.cfg.Domains, " or ")+" (smtp.domains)")
		}
		// A server may strip its own domain from user%other@own, other!user@own or "user@other"@own, and relay the rest.
		if strings.ContainsAny(recipient, "%!") || strings.Count(recipient, "@") > 1 {
			return nil, errs.Invalid(field, recipient, "an address without %, ! or a second @, which can route it outside smtp.domains")
		}
	}
	return recipients, nil
}

// Send makes one attempt to submit m for a list of addresses. Some of them may have received it after an ErrRejected
// or a DeferredError. The error does not contain the password.
func (c *Client) Send(ctx context.Context, list string, m *Message) error {
	to, err := c.Recipients("email", list)
	if err != nil {
		return err
	}
	from, err := mail.ParseAddress(c.cfg.From)
	if err != nil {
		return err
	}

	if err := c.connections.Acquire(ctx, 1); err != nil {
		return err
	}
	defer c.connections.Release(1)
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()

	if err = c.submit(ctx, from, to, m); err == nil {
		return nil
	}
	if ctx.Err() != nil && !isVerdict(err) {
		err = ctx.Err()
	}
	var secrets outgoing.Redactor // A reply may quote the command that it rejects.
	secrets.Add(c.cfg.Password)
	if c.cfg.Username != "" {
		secrets.Add(base64.StdEncoding.EncodeToString([]byte("\x00" + c.cfg.Username + "\x00" + c.cfg.Password))) // as in AUTH PLAIN
	}
	if deferred, ok := errors.AsType[*DeferredError](err); ok {
		deferred.Rejected = secrets.Error(deferred.Rejected)
	}
	return secrets.Error(fmt.Errorf("SMTP server %s: %w", c.cfg.Address, err))
}

// isVerdict reports whether err says who must not get the message again. No later failure may replace such an error.
func isVerdict(err error) bool {
	_, isDeferred := errors.AsType[*DeferredError](err)
	return isDeferred || errors.Is(err, ErrRejected)
}
