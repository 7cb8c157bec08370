// Package sealed encrypts the fields that earlier releases stored in plain text: URLs with secrets, and the
// headers of messages. Such a field holds either plain text, or a ciphertext. That of a URL is followed by
// a space and the redacted URL, so that responses need no key.
package sealed

import (
	"errors"
	"regexp"
	"strings"

	"nekoq/services/outgoing"
	"nekoq/services/seal"
)

var ciphertext = regexp.MustCompile(`^sealed:[A-Za-z0-9+/]{60,}`)

// Sealer encrypts fields. They stay plain text while the cluster has no key.
type Sealer struct{ Keys *seal.Keyring }

// Text returns the stored form of a secret. It returns old, the field's last value, if that has the same content.
func (s Sealer) Text(purpose, plain, old string) (string, error) {
	stored, err := s.Keys.SealText(purpose, plain, ciphertext.FindString(old))
	if errors.Is(err, seal.ErrNoKey) {
		return plain, nil
	}
	return stored, err
}

// URL is Text for a URL, which is encrypted only if a part of it may be secret.
func (s Sealer) URL(purpose, plain, old string) (string, error) {
	redacted := outgoing.RedactURL(plain)
	if redacted == plain {
		return plain, nil
	}
	stored, err := s.Text(purpose, plain, old)
	if err != nil || stored == plain {
		return stored, err
	}
	return stored + " " + redacted, nil
}

// Renew returns a field encrypted with the newest key. encrypt is s.Text or s.URL, for a field in plain text.
func (s Sealer) Renew(purpose, stored string, encrypt func(purpose, plain, old string) (string, error)) (string, error) {
	old := ciphertext.FindString(stored)
	if old == "" {
		return encrypt(purpose, stored, "")
	}
	renewed, err := s.Keys.RenewText(purpose, old)
	return renewed + stored[len(old):], err
}

// Open returns the plain text of a field.
func Open(keys *seal.Keyring, purpose, stored string) (string, error) {
	if text := ciphertext.FindString(stored); text != "" {
		return keys.OpenText(purpose, text)
	}
	return stored, nil
}

// RedactURL returns a stored URL as responses show it.
func RedactURL(stored string) string {
	if ciphertext.MatchString(stored) {
		_, stored, _ = strings.Cut(stored, " ") // an earlier release may have hidden less of it
	}
	return outgoing.RedactURL(stored)
}
