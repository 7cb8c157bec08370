package amqp

import (
	"cmp"
	"strings"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/content"
	"nekoq/services/auth"
	"nekoq/services/doors"
	"nekoq/services/errs"
)

// mechanisms returns the SASL mechanisms that the client may use.
func (c *connection) mechanisms() string {
	if state := doors.TLSState(c.socket); state != nil && len(state.PeerCertificates) > 0 {
		return "PLAIN AMQPLAIN EXTERNAL"
	}
	return "PLAIN AMQPLAIN"
}

func (c *connection) logIn(mechanism, response string) (err error) {
	var caller auth.Principal
	if mechanism == "EXTERNAL" {
		caller, err = c.identifyByCertificate()
	} else {
		var secret string
		if c.login, secret, err = parseCredentials(mechanism, response); err != nil {
			return err
		}
		caller, err = c.identify(secret)
	}
	if err == nil {
		err = c.admit(caller)
	}

	switch errs.CodeOf(err) {
	case errs.Unauthenticated, errs.Forbidden: // clients take this as final
		return frame.AccessRefused.Errorf("Login was refused using authentication mechanism %s: %s", mechanism, errs.From(err).Message)
	}
	c.user = caller.Name
	if caller.Shown.Unasked {
		c.user = cmp.Or(c.login, caller.Name)
	}
	return err
}

// isNamed reports whether name is the client's user, or the service account's key with which it logged in. The
// name that comes with a token does not count, because nothing verifies it.
func (c *connection) isNamed(name string) bool {
	return name == c.user || c.caller.Load().Shown.By == "key/"+name
}

func parseCredentials(mechanism, response string) (user, secret string, err error) {
	switch mechanism {
	case "PLAIN": // RFC 4616
		if parts := strings.SplitN(response, "\x00", 3); len(parts) == 3 {
			return parts[1], parts[2], nil
		}
	case "AMQPLAIN":
		login, _ := content.Table(response).Get("LOGIN")
		password, _ := content.Table(response).Get("PASSWORD")
		if login.Type == content.TypeString && password.Type == content.TypeString {
			return string(login.Data), string(password.Data), nil
		}
	default:
		return "", "", frame.CommandInvalid.Errorf("unknown authentication mechanism '%s'; use PLAIN, AMQPLAIN or EXTERNAL", mechanism)
	}
	return "", "", frame.SyntaxError.Errorf("the response for %s has no user name and password", mechanism)
}

// identify verifies a password or an API token. Without a user name, the secret is a token of any kind.
func (c *connection) identify(secret string) (auth.Principal, error) {
	deps, addr := &c.listener.deps, c.caller.Load().Addr
	if c.login == "" {
		return deps.Identify(c.reading, "Bearer "+secret, addr)
	}
	return deps.ByPassword(c.reading, c.login, secret, addr)
}

func (c *connection) identifyByCertificate() (auth.Principal, error) {
	caller, err := c.listener.deps.ByCertificate(c.reading, doors.TLSState(c.socket), c.caller.Load().Addr)
	if err == nil && caller.Name == "" {
		err = errs.New(errs.Unauthenticated, "the client sent no certificate that names a user")
	}
	return caller, err
}

// admit makes caller the connection's principal, and closes the connection when that login ends.
func (c *connection) admit(caller auth.Principal) error {
	deps := &c.listener.deps
	caller.Door, caller.Addr = Name, c.caller.Load().Addr
	if deps.Door.Rates.Refuses(&caller) {
		return errBanned
	}
	if c.listener.policy != nil {
		if err := auth.Ask(auth.NewContext(c.reading, caller), deps.Auth, c.toStayOpen()); err != nil {
			return err
		}
	}
	if err := doors.Identify(c.socket, &caller); err != nil {
		return err
	}

	c.unfollow()
	c.caller.Store(&caller)
	c.rate = deps.Door.Rates.Of(caller)
	c.unfollow = c.follow(func(denial error) { c.fail(cmp.Or(c.checkHost(), denial)) }, c.toStayOpen()...)
	return nil
}

// updateSecret replaces a credential that is about to expire.
func (c *connection) updateSecret(m *frame.ConnectionUpdateSecret) error {
	caller, err := c.identify(m.NewSecret)
	if err == nil && caller.Name != c.caller.Load().Name {
		err = errs.New(errs.Forbidden, "it belongs to another user")
	}
	if err == nil {
		err = c.admit(caller)
	}
	if err != nil && errs.From(err).Retryable() {
		return err
	}
	if err != nil {
		return frame.NotAllowed.Errorf("New secret was refused: %s", errs.From(err).Message)
	}

	c.out.send(0, &frame.ConnectionUpdateSecretOk{})
	return nil
}
