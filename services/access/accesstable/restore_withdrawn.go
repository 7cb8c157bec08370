package accesstable

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// keepAccessWithdrawn withdraws the access that was withdrawn after the restored moment. It takes over nothing that
// grants access, because an intruder may have written it. Roles and deleted users return, since that may be the
// purpose of the restore.
func keepAccessWithdrawn(tx *state.Tx, r *state.Restoration) error {
	sequels := r.Sequels()
	if len(sequels) == 0 {
		return nil
	}
	if err := carryOverUsers(tx, r, sequels); err != nil {
		return err
	}

	for _, sequel := range sequels {
		c := carryOver{tx: tx, restoration: r, sequel: sequel}
		if err := errors.Join(c.tokens(), c.accountKeys(), c.sessions()); err != nil {
			return err
		}
		c.signingKeys()
	}

	newest := slices.MaxFunc(sequels, func(a, b *state.View) int { return cmp.Compare(a.Revision(), b.Revision()) })
	return carryOverSessionKey(tx, r, newest)
}

func report(r *state.Restoration, subject, effect string) {
	r.ReportWithdrawal(state.Withdrawal{Subject: subject, Effect: effect})
}

// laterUser returns the row of a user in a sequel. ok is false if it was deleted, even if another has its name now.
func laterUser(sequel state.Reader, u *User) (later User, ok bool) {
	later, exists, err := getUser(sequel, u.Name)
	return later, err == nil && exists && later.Created == u.Created // appliers store only valid rows
}

func carryOverUsers(tx *state.Tx, r *state.Restoration, sequels []*state.View) error {
	users, err := allRows[User](tx, Users)
	if err != nil {
		return err
	}

	var deleted []string
	for _, u := range users {
		var isDeleted, isDisabled, lostLogins, lostPassword bool
		for _, sequel := range sequels {
			later, exists := laterUser(sequel, &u)
			if !exists {
				isDeleted = true
				continue
			}
			isDisabled = isDisabled || later.Disabled
			if later.TokensFrom > u.TokensFrom { // every change of the password raises it, and a new hash of the same one does not
				lostLogins = true
				lostPassword = lostPassword || u.hasLostPasswordIn(&later)
			}
		}

		if isDeleted {
			deleted = append(deleted, u.Name)
		}
		if isDisabled && !u.Disabled && u.Name != Root {
			u.Disabled = true
			putUser(tx, u)
			audit(tx, "users/"+u.Name, state.Changed, "disabled")
			r.ReportWithdrawal(state.Withdrawal{Subject: "user " + u.Name, Effect: "stays disabled", User: u.Name})
		}
		if lostLogins {
			if err := endLogins(tx, r, u, lostPassword); err != nil {
				return err
			}
		}
	}

	if len(deleted) > 0 {
		r.Warnf("these users were deleted since, and are back with their credentials: %s", statetable.Abridge(deleted))
	}
	return nil
}

// endLogins ends all logins of a user, and removes its password if that has changed. The old one may have leaked,
// and the new one may be the intruder's.
func endLogins(tx *state.Tx, r *state.Restoration, u User, lostPassword bool) error {
	audit(tx, "users/"+u.Name, "end-sessions", "")
	switch {
	case !lostPassword:
		report(r, "logins of user "+u.Name, "stay ended")
	case u.Name == Root:
		report(r, "password of user root", "is the restored one, although it has changed since; change it if it has leaked")
	default:
		u.Hash, u.Fingerprint = nil, nil // NoPassword stays unset, or etcd's API could not set another
		audit(tx, "users/"+u.Name, state.Changed, "password removed")
		report(r, "password of user "+u.Name, "has changed since, so none works; set one with `nekoq auth user set`")
	}

	m, err := ReadMeta(tx)
	if err != nil {
		return err
	}
	u.TokensFrom = raiseRevision(tx, m) // resumeRevision has passed the revisions of all sequels
	putUser(tx, u)
	return deleteSessionsOf(tx, u.Name)
}

// hasLostPasswordIn reports whether the user has a password, and its later row has another or none.
func (u *User) hasLostPasswordIn(later *User) bool {
	isSameImport := len(u.Fingerprint) > 0 && bytes.Equal(u.Fingerprint, later.Fingerprint) // a login may have renewed the hash
	return len(u.Hash) > 0 && !isSameImport && !bytes.Equal(u.Hash, later.Hash)
}

// carryOverSessionKey takes the sequel's key, which no user chooses or sees. Whoever has the old one can log in as anybody.
func carryOverSessionKey(tx *state.Tx, r *state.Restoration, sequel state.Reader) error {
	m, err := ReadMeta(tx)
	if err != nil {
		return err
	}
	later, err := ReadMeta(sequel)
	if err != nil {
		return err
	}

	switch {
	case !later.Enabled:
	case !m.Enabled:
		r.Warnf("authentication was enabled since, and is disabled in the copy; enable it with `nekoq auth enable`")
	case !bytes.Equal(m.Secret, later.Secret):
		m.Secret = bytes.Clone(later.Secret)
		tx.Put(Meta, MetaKey, record.Encode(&m))
		report(r, "the key that signs sessions", "stays replaced")
	}
	return nil
}

// carryOver withdraws from a restored state the credentials that one sequel has withdrawn.
type carryOver struct {
	tx          *state.Tx
	restoration *state.Restoration
	sequel      state.Reader
}

func (c *carryOver) tokens() error {
	tokens, err := allRows[Token](c.tx, Tokens)
	if err != nil {
		return err
	}

	var sources []string
	for _, t := range tokens {
		later, _, err := statetable.Read[Token](c.sequel, Tokens, []byte(t.ID))
		if err != nil {
			return err
		}
		if bytes.Equal(later.Hash, t.Hash) { // a migration replaces the secret, and keeps the ID
			continue
		}

		subject := fmt.Sprintf("token %s of %s", t.ID, t.User)
		if t.Name != "" {
			subject += fmt.Sprintf(" (%q)", t.Name)
		}
		if c.withdraw(TokenSource(t.ID), subject, t.User, t.Expires) {
			sources = append(sources, TokenSource(t.ID))
		}
	}
	deleteCredentials(c.tx, sources...)
	return nil
}

func (c *carryOver) accountKeys() error {
	keys, err := allRows[AccountKey](c.tx, AccountKeys)
	if err != nil {
		return err
	}

	var sources []string
	for _, k := range keys {
		_, remains := c.sequel.Get(AccountKeys, []byte(k.ID))
		if !remains && c.withdraw(keySource(k.ID), fmt.Sprintf("key %s of %s", k.ID, k.Account), k.Account, k.Expires) {
			sources = append(sources, keySource(k.ID))
		}
	}
	deleteCredentials(c.tx, sources...)
	return nil
}

// withdraw judges a token or key that the sequel lacks. It reports whether the caller must delete it.
// As in the sequel, only a revocation blocks the work that was applied with the credential.
func (c *carryOver) withdraw(source, subject, user string, expires int64) bool {
	hasExpired := expires != 0 && expires <= c.tx.Time()
	switch {
	case IsRevoked(c.sequel, source) && c.tx.AtLeastVersion(clusterversion.Revocations):
		c.tx.Put(Revoked, []byte(source), []byte(user))
		c.restoration.ReportWithdrawal(state.Withdrawal{Subject: subject, Effect: "stays revoked", Credential: source})
	case IsRevoked(c.sequel, source):
		report(c.restoration, subject, "stays revoked")
	case hasExpired || c.wasDeleted(user):
		return false
	default:
		report(c.restoration, subject, "stays deleted")
	}

	audit(c.tx, strings.Replace(source, "/", "s/", 1), state.Deleted, "") // tokens/ID or keys/ID
	return true
}

// wasDeleted reports whether the sequel has deleted a user, which took its credentials with it.
func (c *carryOver) wasDeleted(user string) bool {
	u, _, _ := getUser(c.tx, user)
	_, exists := laterUser(c.sequel, &u)
	return !exists
}

// sessions also revokes those that began after the restored moment, because a session is valid without its row.
func (c *carryOver) sessions() error {
	ended := statetable.Keys(c.sequel, Ended, []byte(SessionID(c.tx.Time(), "")), nil, bytes.Clone)
	ended = slices.DeleteFunc(ended, func(id []byte) bool {
		_, hasEnded := c.tx.Get(Ended, id)
		return hasEnded
	})
	if len(ended) == 0 {
		return nil
	}

	count, err := countSessions(c.tx)
	if err != nil {
		return err
	}
	for _, id := range ended {
		c.tx.Put(Ended, id, []byte{1})
		if _, isListed := c.tx.Get(Sessions, id); isListed {
			c.tx.Delete(Sessions, id)
			count--
		}
	}
	c.tx.Put(Sessions, countKey, record.AppendUints(nil, count))
	report(c.restoration, fmt.Sprintf("sessions (%d)", len(ended)), "stay ended")
	return nil
}

// signingKeys may leave no key, since the first access token creates one.
func (c *carryOver) signingKeys() {
	for _, id := range statetable.Keys(c.tx, SigningKeys, nil, nil, bytes.Clone) {
		if _, remains := c.sequel.Get(SigningKeys, id); !remains {
			c.tx.Delete(SigningKeys, id)
			report(c.restoration, fmt.Sprintf("signing key %s", id), "stays deleted, so its access tokens are invalid")
		}
	}
}

func allRows[R any, F record.Pointer[R]](r state.Reader, t state.TableID) (rows []R, err error) {
	err = eachRow[R, F](r, t, func(row *R) error {
		rows = append(rows, *row)
		return nil
	})
	return rows, err
}

// ShareCredentials reports whether two states know the same token or salted password hash. Those are random, so the
// states then have a common past. Clusters that only have users of the same names do not.
func ShareCredentials(a, b state.Reader) bool {
	isShared := false
	_ = eachRow(a, Tokens, func(t *Token) error { // appliers store only valid rows
		_, exists := b.Get(Tokens, []byte(t.ID))
		isKnown := exists || IsRevoked(b, TokenSource(t.ID))
		isShared = isShared || (isKnown && !t.Imported)
		return nil
	})
	_ = eachRow(a, Users, func(u *User) error {
		other, _, err := getUser(b, u.Name)
		isOwnHash := len(u.Hash) > 0 && len(u.Fingerprint) == 0
		isShared = isShared || (isOwnHash && bytes.Equal(u.Hash, other.Hash))
		return err
	})
	return isShared
}
