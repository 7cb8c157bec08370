package config

import (
	"strconv"

	"nekoq/services/errs"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// A password is often published in plain text first, and made secret when somebody notices. So a plain content is
// concealed, which means treated as a secret, once a secret release has followed it. A still later plain release does
// not end that, or a user who may only write could uncover it.

// lastSecretRelease returns the number of an item's newest secret release, or 0 if its history has none.
func lastSecretRelease(r state.Reader, row *table.Row) (number uint64, err error) {
	err = table.Releases(r, row.ID, 0, func(rel api.Release) bool {
		if rel.Secret {
			number = rel.Number
		}
		return number == 0
	})
	return number, err
}

// isConcealed reports whether a plain entry of the history precedes the secret release lastSecret.
func isConcealed(rel *api.Release, lastSecret uint64) bool {
	return !rel.Secret && rel.By != api.ByDelete && rel.Number < lastSecret
}

// asListed returns an entry of the history as lists show it. The hash of a plain content would confirm a guess.
func asListed(rel api.Release, lastSecret uint64) api.Release {
	if isConcealed(&rel, lastSecret) {
		rel.Secret = true
		rel.Size += seal.Overhead
		rel.Hash = ""
	}
	return rel
}

// predatesSecret reports whether the content that which names is plain, and a secret release has followed it.
func predatesSecret(r state.Reader, row *table.Row, which string, c *api.Content) (bool, error) {
	if c.Secret {
		return false, nil
	}

	if number, err := strconv.ParseUint(which, 10, 64); err == nil {
		lastSecret, err := lastSecretRelease(r, row)
		return number < lastSecret, err
	}
	if row.Release == nil || !row.Release.Secret {
		return false, nil
	}
	_, isStale, err := table.StaleBase(r, row, which)
	return isStale, err
}

// readableContentOf is contentOf for a caller. It returns a concealed content encrypted, so that the code for secrets
// applies to it.
func (s *Service) readableContentOf(v *state.View, row *table.Row, field, which string) (api.Content, []byte, error) {
	c, b, err := contentOf(v, row, field, which)
	if err != nil {
		return c, nil, err
	}

	conceal, err := predatesSecret(v, row, which, &c)
	if err != nil || !conceal {
		return c, b, err
	}
	return s.seal(row.Address, c, b)
}

// checkStaysSecret rejects the publication of a concealed draft or canary release, even with force. It would make the
// item plain again, and with it the next password.
func checkStaysSecret(r state.Reader, row *table.Row, which string, c *api.Content) error {
	isPlain, err := predatesSecret(r, row, which, c)
	if err != nil || !isPlain {
		return err
	}
	return errs.New(errs.Conflict,
		"secret: %s of %s is plain text from before the secret release %d; %s and write it again, which makes it secret",
		table.TitleOf(which), row.Path(), row.Release.Number, table.HowToWithdraw(which)).
		With(errs.Detail{Field: "secret", Value: row.Path()})
}
