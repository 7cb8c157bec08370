package config

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"nekoq/internal/unexpanded"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// Secret contents are encrypted before they are proposed, so they are encrypted in the log, the state
// file, snapshots and backups. Their plaintext is used only for callers who may read them. That includes
// checks, because learning whether a secret matches a schema or equals a guess reveals it.

// purposeOf returns the encryption purpose that binds a ciphertext to its item.
func purposeOf(a api.Address) string { return "config/" + a.Path() }

var errUndecryptable = errors.New("decryption failed")

// decryptContent returns the plaintext of a stored content, which need not be secret.
func decryptContent(keys *seal.Keyring, a api.Address, c *api.Content, stored []byte) ([]byte, error) {
	if !c.Secret {
		return stored, nil
	}
	plain, err := keys.Open(purposeOf(a), stored)
	if err != nil {
		e := errs.From(err)
		return nil, errs.New(e.Code, "cannot decrypt the secret content of %s: %s", a.Path(), e.Message).
			Wrap(errors.Join(errUndecryptable, err))
	}
	return plain, nil
}

// encrypt returns the metadata and ciphertext of a secret content.
//
// Encryption is randomized, so publishing an unchanged secret would create a new release. To avoid that,
// encrypt reuses the ciphertext of a current content with the same plaintext, but only if the caller may
// read the secret.
func (s *Service) encrypt(
	ctx context.Context, v state.Reader, row *table.Row, a api.Address, c api.Content, b []byte,
) (api.Content, []byte, error) {
	for existing, key := range row.CurrentContents {
		if !existing.Secret || existing.Type != c.Type || existing.Filters != c.Filters || !s.callerSecretAccess(ctx)(a) {
			continue
		}
		stored, _ := table.Content(v, key)
		if plain, err := decryptContent(s.keys, a, existing, stored); err == nil && bytes.Equal(plain, b) {
			return *existing, bytes.Clone(stored), nil
		}
	}
	return s.seal(a, c, b)
}

// checkExpanded rejects a secret content such as ${DB_PASSWORD}, unless the item has it as a secret already.
func (s *Service) checkExpanded(v state.Reader, row *table.Row, a api.Address, c *api.Content, b []byte) error {
	if c.Refs || !unexpanded.Is(string(b)) { // NekoQ expands ${GROUP/KEY}
		return nil
	}

	for existing, key := range row.CurrentContents {
		stored, _ := table.Content(v, key)
		if plain, err := decryptContent(s.keys, a, existing, stored); err == nil && existing.Secret && bytes.Equal(plain, b) {
			return nil
		}
	}
	return unexpanded.Error("content")
}

// seal is encrypt with a new ciphertext.
func (s *Service) seal(a api.Address, c api.Content, b []byte) (api.Content, []byte, error) {
	encrypted, err := s.keys.Seal(purposeOf(a), b)
	if err != nil {
		return c, nil, err
	}
	c.Secret, c.Size, c.Hash = true, len(encrypted), hashOf(c.Type, encrypted)
	return c, encrypted, nil
}

// encryptOp encrypts all contents of an op.
func (s *Service) encryptOp(ctx context.Context, v state.Reader, row *table.Row, exists bool, op *table.Op) error {
	if !exists {
		row = &table.Row{}
	}
	encryptOne := func(c **api.Content, b *[]byte) error {
		if *c == nil {
			return nil
		}
		encrypted, stored, err := s.encrypt(ctx, v, row, op.Address, **c, *b)
		*c, *b = &encrypted, stored
		return err
	}

	err := encryptOne(&op.Content, &op.Bytes)
	for i := 0; err == nil && i < len(op.Parts); i++ {
		err = encryptOne(&op.Parts[i].Content, &op.Parts[i].Bytes)
	}
	return err
}

// secretAccess returns a function that reports whether principal may read an item's secret content.
func (s *Service) secretAccess(ctx context.Context, principal auth.Principal) func(api.Address) bool {
	return func(a api.Address) bool { return s.auth.Allow(ctx, principal, auth.Read, api.SecretResource(a)) == nil }
}

// callerSecretAccess is secretAccess for the caller of a request.
func (s *Service) callerSecretAccess(ctx context.Context) func(api.Address) bool {
	return s.secretAccess(ctx, auth.FromContext(ctx))
}

// errSchemaOnSecret is the error for validating a secret against a schema when the caller may not read it.
func errSchemaOnSecret(a api.Address) error {
	return errs.New(errs.Forbidden,
		"schema: %[1]s is secret; validating it against a schema requires permission to read it: allow read secret/%[1]s", a.Path()).
		With(errs.Detail{Field: "schema", Value: a.Path()})
}

// withoutDetails replaces a validation error, which may quote secret content, with a generic one.
func withoutDetails(err error) error {
	if !errs.Has(err, errs.InvalidArgument) {
		return err
	}
	return errs.New(errs.InvalidArgument,
		"content: invalid, or does not match the item's schema; details are withheld because it is secret or references a secret").
		With(errs.Detail{Field: "content"})
}

// secretComparison is what a caller may know about two contents of which at least one is secret.
type secretComparison int

const (
	secretsNotCompared secretComparison = iota
	secretsEqual
	secretsDiffer
)

// compareSecrets compares the type and plaintext of two encrypted contents of an item. It does not for a caller who may
// not read them, who could otherwise test a guess by saving it as a draft.
func (s *Service) compareSecrets(
	ctx context.Context, a api.Address, from *api.Content, fromBytes []byte, to *api.Content, toBytes []byte,
) secretComparison {
	if from.Hash == to.Hash {
		return secretsEqual
	}
	if !from.Secret || !to.Secret || !auth.May(ctx, s.auth, []auth.Demand{{Action: auth.Read, Resource: api.SecretResource(a)}}) {
		return secretsNotCompared
	}

	fromPlain, fromErr := decryptContent(s.keys, a, from, fromBytes)
	toPlain, toErr := decryptContent(s.keys, a, to, toBytes)
	switch {
	case fromErr != nil || toErr != nil:
		return secretsNotCompared
	case from.Type == to.Type && bytes.Equal(fromPlain, toPlain):
		return secretsEqual
	}
	return secretsDiffer
}

// secretDiff returns the placeholder for a diff that involves a secret.
func secretDiff(from, to string, comparison secretComparison) string {
	head := "--- " + from + "\n+++ " + to + "\n"
	switch comparison {
	case secretsEqual:
		return ""
	case secretsDiffer:
		return head + "The contents differ and are secret.\n"
	default:
		return head + "The contents are secret and were not compared.\n"
	}
}

// Reseal supports key rotation. It re-encrypts each content that was encrypted with an older key and
// passes it to yield, until yield returns false.
func (s *Service) Reseal(v *state.View, yield func(t state.TableID, key, reencrypted []byte) bool) (err error) {
	more := true
	reencrypt := func(a api.Address, c *api.Content, key []byte) {
		stored, ok := table.Content(v, key)
		if !ok || !c.Secret || s.keys.IsNewest(stored) || err != nil || !more {
			return
		}
		plain, e := decryptContent(s.keys, a, c, stored)
		if e != nil {
			err = e
			return
		}
		reencrypted, e := s.keys.Seal(purposeOf(a), plain)
		if err = e; err == nil {
			more = yield(table.Contents, key, reencrypted)
		}
	}

	indexOf(v).Ascend("", func(_ string, row *table.Row) bool {
		for c, key := range row.CurrentContents {
			reencrypt(row.Address, c, key)
		}
		historyErr := table.Releases(v, row.ID, 0, func(rel api.Release) bool {
			if row.Release == nil || rel.Number != row.Release.Number {
				reencrypt(row.Address, &rel.Content, table.ReleaseKey(row.ID, rel.Number))
			}
			return err == nil && more
		})
		err = cmp.Or(err, historyErr)
		return err == nil && more
	})
	return err
}
