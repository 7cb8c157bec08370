package accesstable

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/services/access/credentials"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Revoke is the payload of KindTokenRevoke.
type Revoke struct {
	Token string
	Aftermath
}

// Descendants is the result of KindTokenRevoke: the credentials that the token created, also indirectly.
type Descendants []Descendant

// Descendant is a token or a key.
type Descendant struct{ Source, User, Name string }

// TokenSource returns the name of an API token among all credentials.
func TokenSource(id string) string { return credentials.ByToken + "/" + id }

func keySource(id string) string { return credentials.ByKey + "/" + id }

// IsRevoked reports whether a credential was revoked. One that has only expired was not, nor a key that was rotated.
func IsRevoked(r state.Reader, source string) bool {
	_, revoked := r.Get(Revoked, []byte(source))
	return revoked
}

// credential is a token or a key.
type credential struct {
	*Lineage
	id, user, name string
	expires        int64
	table          state.TableID
	row            record.Fields
}

// credentialSet holds all credentials by their source.
type credentialSet map[string]credential

func readCredentials(r state.Reader) credentialSet {
	all := credentialSet{}
	_ = eachRow(r, Tokens, func(t *Token) error { // appliers store only valid rows
		all[TokenSource(t.ID)] = credential{&t.Lineage, t.ID, t.User, t.Name, t.Expires, Tokens, t}
		return nil
	})
	eachKey(r, func(k *AccountKey) {
		all[keySource(k.ID)] = credential{&k.Lineage, k.ID, k.Account, "", k.Expires, AccountKeys, k}
	})
	return all
}

// deleteCredentials deletes tokens and keys, and keeps the lineage of the others intact.
func deleteCredentials(tx *state.Tx, sources ...string) {
	if len(sources) == 0 {
		return
	}
	all := readCredentials(tx)
	deleted := credentialSet{}
	for _, source := range sources {
		deleted[source] = all[source]
		tx.Delete(all[source].table, []byte(all[source].id))
		delete(all, source)
	}

	for _, source := range slices.Sorted(maps.Keys(all)) {
		c := all[source]
		before := *c.Lineage
		for creator, found := deleted[c.Creator]; found; creator, found = deleted[c.Creator] {
			c.bypass(tx, creator.Lineage)
		}
		if *c.Lineage != before {
			tx.Put(c.table, []byte(c.id), record.Encode(c.row))
		}
	}
}

// applyTokenRevoke also accepts a token that was revoked before, if it is to cascade.
func applyTokenRevoke(tx *state.Tx, p Revoke) ([]byte, error) {
	all := readCredentials(tx)
	source := TokenSource(p.Token)
	token, exists := all[source]
	formerUser, wasRevoked := tx.Get(Revoked, []byte(source))
	if (!exists && !(wasRevoked && p.Cascade)) || (p.User != "" && p.User != cmp.Or(token.user, string(formerUser))) {
		return nil, errTokenNotFound(p.Token)
	}

	descendants, err := p.check(tx, all, source, tx.Time())
	if err != nil {
		return nil, err
	}

	var revoked []string
	if exists {
		revoked = append(revoked, source)
	}
	if p.Cascade {
		revoked = append(revoked, descendants...)
	}
	var out Descendants
	for _, descendant := range descendants {
		out = append(out, Descendant{descendant, all[descendant].user, all[descendant].name})
	}

	if len(revoked) == 0 {
		return record.Encode(&out), nil
	}
	all.markRevoked(tx, revoked)
	deleteCredentials(tx, revoked...)
	return record.Encode(&out), RaiseRevision(tx)
}

// markRevoked blocks the work that was applied with some credentials, and audits their deletion.
func (all credentialSet) markRevoked(tx *state.Tx, sources []string) {
	for _, source := range sources {
		tx.Put(Revoked, []byte(source), []byte(all[source].user))
		audit(tx, strings.Replace(source, "/", "s/", 1), state.Deleted, "") // tokens/ID or keys/ID
	}
}

func errTokenNotFound(id string) error {
	return errs.New(errs.NotFound, "id: token %q not found", id).With(errs.Detail{Field: "id", Value: id})
}

// stopWritesInFlight makes the writes that a deleted credential has sent fail their guard.
func stopWritesInFlight(tx *state.Tx) error {
	if !tx.AtLeastVersion(clusterversion.Revocations) {
		return nil
	}
	return RaiseRevision(tx)
}
