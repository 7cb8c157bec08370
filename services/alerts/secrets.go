package alerts

import (
	"context"
	"errors"
	"time"

	"nekoq/internal/unexpanded"
	"nekoq/services/alerts/api"
	"nekoq/services/alerts/internal/table"
	"nekoq/services/errs"
	"nekoq/services/notify"
	"nekoq/services/outgoing"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A purpose binds a ciphertext to its rule and field, so that it cannot be decrypted as another.
func urlPurpose(rule string) string    { return "alert/" + rule + "/url" }
func secretPurpose(rule string) string { return "alert/" + rule + "/secret" }

// sealDestination encrypts the URL and the secret of a rule. Where the request has the placeholder
// outgoing.Hidden, it keeps the stored value.
func (s *Service) sealDestination(ctx context.Context, r *api.Rule) (to table.Destination, err error) {
	var stored table.Destination
	if _, receiver, err := s.getRule(ctx, r.Name); err == nil {
		stored = receiver.Destination
	} else if !errs.Has(err, errs.NotFound) {
		return to, err
	}
	storedURL, _ := s.deps.Keys.OpenText(urlPurpose(r.Name), stored.URL) // A URL whose key is lost can still be replaced.

	storedSecret, _ := s.deps.Keys.OpenText(secretPurpose(r.Name), stored.Secret)
	if err := unexpanded.Check("url", r.URL, storedURL); err != nil {
		return to, err
	}
	if err := unexpanded.Check("secret", r.Secret, storedSecret); err != nil {
		return to, err
	}

	url, err := outgoing.RestoreURL("url", r.URL, storedURL)
	if err != nil {
		return to, err
	}
	to.Topic, to.Email, to.Repeat = r.Topic, r.Email, time.Duration(r.Repeat)
	if to.URL, err = s.deps.Keys.SealText(urlPurpose(r.Name), url, stored.URL); err != nil {
		return to, err
	}

	switch {
	case r.Secret != outgoing.Hidden:
		// The secret is always encrypted afresh. Reporting it as unchanged would confirm a guess.
		to.Secret, err = s.deps.Keys.SealText(secretPurpose(r.Name), r.Secret, "")
	case stored.Secret == "" || r.URL != outgoing.RedactURL(storedURL):
		err = outgoing.ErrSecretNeeded("secret", "url")
	default:
		to.Secret = stored.Secret
	}
	return to, err
}

// decryptDestination returns the URL and signing key of a receiver, its topic or its recipients.
// The engine checks the owner first.
func (s *Service) decryptDestination(r *table.Receiver) (to notify.Destination, err error) {
	to.Topic, to.Email = r.Topic, r.Email
	if to.URL, err = s.deps.Keys.OpenText(urlPurpose(r.Rule), r.URL); err != nil {
		return to, err
	}
	secret, err := s.deps.Keys.OpenText(secretPurpose(r.Rule), r.Secret)
	if err != nil {
		return to, err
	}
	if err := outgoing.RequireSecrets(to.URL, secret); err != nil {
		return to, err
	}
	if secret == "" {
		return to, nil
	}

	key, err := notify.ParseKey("secret", secret)
	to.Keys = []notify.Key{key}
	return to, err
}

// Reseal encrypts secrets again with the newest cluster key, and yields the rows that changed.
func (s *Service) Reseal(view *state.View, yield func(t state.TableID, key, renewed []byte) bool) error {
	receivers, err := table.ListReceivers(view)
	if err != nil {
		return err
	}

	for _, r := range receivers {
		url, urlErr := s.deps.Keys.RenewText(urlPurpose(r.Rule), r.URL)
		secret, secretErr := s.deps.Keys.RenewText(secretPurpose(r.Rule), r.Secret)
		if err := errors.Join(urlErr, secretErr); err != nil {
			return err
		}
		if url == r.URL && secret == r.Secret {
			continue
		}

		r.URL, r.Secret = url, secret
		if !yield(table.Receivers, table.ReceiverKey(r.ID), record.Encode(&r)) {
			break
		}
	}
	return nil
}
