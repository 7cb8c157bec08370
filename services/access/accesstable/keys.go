package accesstable

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Name prefixes of service accounts and of OpenID Connect users. Neither can have a password, and the
// prefixes keep their names apart from those of local users.
const (
	ServicePrefix = "service/"
	OIDCPrefix    = "oidc/"
)

// HasNoPassword reports whether name has a prefix that rules out a password.
func HasNoPassword(name string) bool {
	return strings.HasPrefix(name, ServicePrefix) || strings.HasPrefix(name, OIDCPrefix)
}

// AccountKey is a service account key. Sealed is its secret, encrypted with the cluster key. A hash would
// not do, because verifying a credentials.Proof needs the secret itself.
type AccountKey struct {
	ID      string
	Account string // user name, including ServicePrefix
	Sealed  []byte
	Expires int64 // Unix nanoseconds, 0 for never
	Created int64
	Actor   string // creator
	Rewound int64  // as in Token
	Lineage
}

// MaxAccountKeys limits the keys of one account. Two allow the old and the new key to overlap during rotation.
const MaxAccountKeys = 2

func applyAccountKeyAdd(tx *state.Tx, cmd *command.Command, k AccountKey) ([]byte, error) {
	_, exists, err := getUser(tx, k.Account)
	switch {
	case err != nil:
		return nil, err
	case !exists || !strings.HasPrefix(k.Account, ServicePrefix):
		return nil, errAccountNotFound(k.Account)
	case k.Expires != 0 && k.Expires <= cmd.Time:
		return nil, errs.Invalid("expires", k.Expires, "a time in the future")
	}

	var expired, active []string
	eachKey(tx, func(old *AccountKey) {
		switch {
		case old.Expires != 0 && old.Expires <= state.RetentionTime(tx, cmd.Time):
			expired = append(expired, keySource(old.ID))
		case old.Account == k.Account && (old.Expires == 0 || old.Expires > cmd.Time):
			active = append(active, old.ID)
		}
	})
	if len(active) >= MaxAccountKeys {
		return nil, errs.New(errs.Exhausted, "service: %s already has the maximum of %d keys (%s); delete the unused one",
			strings.TrimPrefix(k.Account, ServicePrefix), len(active), strings.Join(active, ", ")).
			With(errs.Detail{Field: "service", Value: k.Account})
	}

	deleteCredentials(tx, expired...)
	k.Created = cmd.Time
	k.Actor = cmd.Actor
	row := record.Encode(&k)
	tx.Put(AccountKeys, []byte(k.ID), row)
	return row, nil
}

func errAccountNotFound(name string) error {
	short := strings.TrimPrefix(name, ServicePrefix)
	return errs.New(errs.NotFound, "service: service account %q not found", short).With(errs.Detail{Field: "service", Value: short})
}

func eachKey(r state.Reader, fn func(k *AccountKey)) {
	r.Scan(AccountKeys, nil, nil, func(_, row []byte) bool {
		if k, err := record.Decode[AccountKey](row); err == nil {
			fn(&k)
		}
		return true
	})
}

// DeleteKey is the payload of KindAccountKeyDelete.
type DeleteKey struct {
	ID string
	Aftermath
}

// applyAccountKeyDelete does not mark the key itself as revoked, so that a rotation blocks no work.
func applyAccountKeyDelete(tx *state.Tx, p DeleteKey) ([]byte, error) {
	if _, ok := tx.Get(AccountKeys, []byte(p.ID)); !ok {
		return nil, errs.New(errs.NotFound, "key: key %q not found", p.ID).With(errs.Detail{Field: "key", Value: p.ID})
	}
	all := readCredentials(tx)
	descendants, err := p.check(tx, all, keySource(p.ID), tx.Time())
	if err != nil {
		return nil, err
	}

	deleted := []string{keySource(p.ID)}
	if p.Cascade {
		all.markRevoked(tx, descendants)
		deleted = append(deleted, descendants...)
	}
	deleteCredentials(tx, deleted...)
	return nil, stopWritesInFlight(tx)
}

func deleteAccountKeys(tx *state.Tx, account string) {
	var sources []string
	eachKey(tx, func(k *AccountKey) {
		if k.Account == account {
			sources = append(sources, keySource(k.ID))
		}
	})
	deleteCredentials(tx, sources...)
}

// SigningKey signs access tokens from the time From until the next key becomes active.
type SigningKey struct {
	ID     string
	Public []byte // Ed25519
	Sealed []byte // the private key, encrypted with the cluster key
	From   int64  // Unix nanoseconds
}

// NewSigningKey adds Key if the newest stored key still has the ID After, or if there is no key yet.
// Alone deletes all other keys, which invalidates the tokens that they signed.
type NewSigningKey struct {
	Key   SigningKey
	After string
	Alone bool
}

// LongestToken is the maximum lifetime of an access token. A signing key is kept for at least this long
// after its successor becomes active.
const LongestToken = 24 * time.Hour

func applySigningKeyAdd(tx *state.Tx, cmd *command.Command, p NewSigningKey) ([]byte, error) {
	keys, err := readSigningKeys(tx)
	if err != nil {
		return nil, err
	}
	if n := len(keys); n > 0 && keys[n-1].ID != p.After { // a concurrent request added a key first
		return record.Encode(&keys[n-1]), nil
	}

	keys = append(keys, p.Key)
	for i := range keys[:len(keys)-1] {
		if p.Alone || keys[i+1].From+int64(LongestToken) <= state.RetentionTime(tx, cmd.Time) {
			tx.Delete(SigningKeys, []byte(keys[i].ID))
		}
	}
	row := record.Encode(&p.Key)
	tx.Put(SigningKeys, []byte(p.Key.ID), row)
	return row, nil
}

// readSigningKeys returns the signing keys, sorted by activation time.
func readSigningKeys(r state.Reader) (keys []SigningKey, err error) {
	err = eachRow(r, SigningKeys, func(k *SigningKey) error {
		keys = append(keys, *k)
		return nil
	})
	sortSigningKeys(keys)
	return keys, err
}

func sortSigningKeys(keys []SigningKey) {
	slices.SortFunc(keys, func(a, b SigningKey) int {
		return cmp.Or(cmp.Compare(a.From, b.From), strings.Compare(a.ID, b.ID))
	})
}
