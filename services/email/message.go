package email

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"mime/quotedprintable"
	"net/mail"
	"slices"
	"strings"
	"time"
	"unicode"

	"nekoq/services/errs"
)

const (
	maxRecipients   = 20
	maxListBytes    = 2048
	maxAddressBytes = 254
	maxSubjectRunes = 200
)

// Message is a plain-text email. Subject and Text may contain any bytes.
type Message struct {
	ID      string // together with Date, it determines the Message-ID
	Date    time.Time
	Subject string
	Text    string
}

// ParseRecipients parses a comma-separated list of addresses. It drops their display names.
func ParseRecipients(field, list string) ([]string, error) {
	invalid := errs.Invalid(field, list, "1 to 20 addresses such as ops@example.com, separated by commas, up to 2048 bytes")
	if len(list) > maxListBytes || strings.ContainsFunc(list, unicode.IsControl) {
		return nil, invalid
	}
	parsed, err := mail.ParseAddressList(list)
	if err != nil || len(parsed) == 0 || len(parsed) > maxRecipients {
		return nil, invalid
	}

	var recipients []string
	for _, address := range parsed {
		if len(address.Address) > maxAddressBytes {
			return nil, errs.Invalid(field, address.Address, "an address of up to 254 bytes")
		}
		recipients = append(recipients, mailbox(address))
	}
	return recipients, nil
}

// mailbox returns an address as SMTP commands need it, with its local part quoted if necessary.
func mailbox(a *mail.Address) string {
	bracketed := (&mail.Address{Address: a.Address}).String()
	return bracketed[1 : len(bracketed)-1]
}

func domainOf(address string) string { return address[strings.LastIndexByte(address, '@')+1:] }

func isASCII(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r > unicode.MaxASCII })
}

// encode returns m in the format of RFC 5322.
func (m *Message) encode(from *mail.Address, to []string) []byte {
	// Mailboxes drop a message whose ID they have seen. The date tells the IDs of two clusters apart.
	id := sha256.Sum256(fmt.Appendf(nil, "%s %d", m.ID, m.Date.UnixNano()))

	var out bytes.Buffer
	fmt.Fprintf(&out, "From: %s\r\nTo: %s\r\nSubject: %s\r\n", from, strings.Join(to, ",\r\n "), encodeSubject(m.Subject))
	fmt.Fprintf(&out, "Date: %s\r\nMessage-ID: <%x@%s>\r\n", m.Date.Format(time.RFC1123Z), id[:16], domainOf(from.Address))
	out.WriteString("Auto-Submitted: auto-generated\r\nMIME-Version: 1.0\r\n")
	out.WriteString("Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\n")

	body := quotedprintable.NewWriter(&out) // Writing to a buffer cannot fail.
	_, _ = body.Write([]byte(strings.ToValidUTF8(m.Text, "\ufffd")))
	_ = body.Close()
	return out.Bytes()
}

// encodeSubject returns a subject as one folded header value. It does not use mime.WordEncoder, which
// neither folds nor protects ASCII text that looks like an encoded word (RFC 2047).
func encodeSubject(subject string) string {
	runes := []rune(strings.Join(strings.FieldsFunc(subject, unicode.IsControl), " "))
	runes = runes[:min(len(runes), maxSubjectRunes)]
	if text := string(runes); isASCII(text) && !strings.Contains(text, "=?") {
		return text
	}

	const runesPerWord = 9 // keeps each line within 76 characters
	var words []string
	for chunk := range slices.Chunk(runes, runesPerWord) {
		words = append(words, "=?utf-8?b?"+base64.StdEncoding.EncodeToString([]byte(string(chunk)))+"?=")
	}
	return strings.Join(words, "\r\n ")
}
