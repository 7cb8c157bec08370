package email

import (
	"errors"
	"fmt"
	"net/mail"
	"net/smtp"
	"net/textproto"
	"slices"
	"strings"

	"golang.org/x/net/idna"
)

// The reply codes that concern the session, whichever command they follow.
const (
	codeClosing                = 421
	codeAuthenticationRequired = 530
)

// transfer runs one mail transaction. A recipient that is rejected or deferred does not keep the message from the others.
func transfer(session *smtp.Client, from *mail.Address, to []string, m *Message) error {
	from = &mail.Address{Name: from.Name, Address: withASCIIDomain(from.Address)}
	sender := mailbox(from)

	offersUTF8, _ := session.Extension("SMTPUTF8")
	if !offersUTF8 && !isASCII(sender) {
		return errNoUTF8("sender " + sender)
	}

	var rejected []error
	var recipients, paths []string // as the caller and as the server gets them
	for _, recipient := range to {
		if path := withASCIIDomain(recipient); offersUTF8 || isASCII(path) {
			recipients, paths = append(recipients, recipient), append(paths, path)
		} else {
			rejected = append(rejected, errNoUTF8("recipient "+recipient))
		}
	}

	if err := begin(session, sender, !isASCII(sender+strings.Join(paths, ""))); err != nil {
		return fmt.Errorf("sender %s: %w", sender, err) // This is retried, because new settings can fix it.
	}

	var deferred DeferredError
	accepted := 0
	for i, recipient := range recipients {
		switch err := classify("recipient "+recipient, session.Rcpt(paths[i])); {
		case err == nil:
			accepted++
		case errors.Is(err, ErrRejected):
			rejected = append(rejected, err)
		case defersRecipient(err):
			deferred.Recipients = append(deferred.Recipients, recipient)
			deferred.replies = append(deferred.replies, err)
		default:
			return err
		}
	}

	if accepted > 0 {
		if err := writeData(session, m.encode(from, paths)); err != nil {
			return classify("message", err)
		}
	}

	if len(deferred.Recipients) == 0 {
		return errors.Join(rejected...)
	}
	deferred.Rejected = errors.Join(rejected...)
	return &deferred
}

func errNoUTF8(subject string) error {
	return fmt.Errorf("%s %w: the address is not ASCII, and the server does not offer SMTPUTF8", subject, ErrRejected)
}

// withASCIIDomain returns an address with an international domain in Punycode, which needs no SMTPUTF8.
func withASCIIDomain(address string) string {
	domain := domainOf(address)
	if isASCII(domain) {
		return address
	}

	encoded, err := idna.Lookup.ToASCII(domain)
	if err != nil {
		return address
	}
	return strings.TrimSuffix(address, domain) + encoded
}

// begin sends MAIL. The method of net/smtp asks for SMTPUTF8 whenever the server offers it, and a relay may then
// bounce a plain ASCII message because the next server lacks that extension.
func begin(session *smtp.Client, sender string, needsUTF8 bool) error {
	parameters := ""
	if needsUTF8 {
		parameters = " BODY=8BITMIME SMTPUTF8"
	}

	if err := session.Text.PrintfLine("MAIL FROM:<%s>%s", sender, parameters); err != nil {
		return err
	}
	_, _, err := session.Text.ReadResponse(250)
	return err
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

// classify adds ErrRejected to a permanent negative reply, unless that asks for authentication.
func classify(subject string, err error) error {
	if err == nil {
		return nil
	}
	if reply, ok := errors.AsType[*textproto.Error](err); ok && reply.Code/100 == 5 && reply.Code != codeAuthenticationRequired {
		return fmt.Errorf("%s %w: %w", subject, ErrRejected, err)
	}
	return fmt.Errorf("%s: %w", subject, err)
}

// defersRecipient reports whether the failure of RCPT is temporary, and leaves the transaction open for the others.
func defersRecipient(err error) bool {
	reply, ok := errors.AsType[*textproto.Error](err)
	return ok && reply.Code/100 == 4 && reply.Code != codeClosing
}

// DeferredError reports that the server has asked to try some recipients later, for example because their mailboxes
// are full. The message must be sent again only to them.
type DeferredError struct {
	Recipients []string
	// Rejected is an ErrRejected if the server has refused further recipients for good. The rest have the message.
	Rejected error

	replies []error
}

func (e *DeferredError) Error() string {
	return errors.Join(append(slices.Clip(e.replies), e.Rejected)...).Error()
}
