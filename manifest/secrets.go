package manifest

import (
	"crypto/sha256"
	"slices"
	"strings"

	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/outgoing"
	"nekoq/services/seal"
)

// secretsOf returns a text that changes with the secrets that an item sets, or "" if it sets none, and the
// fields that hide them. shown is the item as it reads back.
func secretsOf(sent, shown any) (secrets string, hidden []fielddiff.FieldChange) {
	replaced := func(path string) fielddiff.FieldChange {
		return fielddiff.FieldChange{Path: path, Before: `"` + outgoing.Hidden + `"`, After: `"` + outgoing.Hidden + `"`}
	}
	if user, ok := sent.(*api.UserItem); ok {
		if user.Password == nil || *user.Password == outgoing.Hidden {
			return "", nil
		}
		return "password " + *user.Password, []fielddiff.FieldChange{replaced("password")}
	}

	differences := fielddiff.Compare(shown, sent)
	for _, d := range differences {
		if strings.Contains(d.Before, outgoing.Hidden) {
			hidden = append(hidden, replaced(d.Path))
		}
	}
	differences = slices.DeleteFunc(differences, func(d fielddiff.FieldChange) bool { return d.After == "" }) // defaults
	if len(hidden) == 0 || len(differences) == 0 {
		return "", nil
	}
	return fielddiff.Text(differences), hidden
}

// hideFormerValues hides the earlier value of each field that has become secret. It may be the same secret, or
// one that is still valid, and the report often ends up in the log of a CI job.
func hideFormerValues(changes []fielddiff.FieldChange) {
	hidden := fielddiff.Text(outgoing.Hidden)
	for i, c := range changes {
		if c.After == hidden && c.Before != "" {
			changes[i].Before = hidden
		}
	}
}

// receipts issues and verifies the receipts of one user.
//
// A service does not tell whether a secret equals the stored one, because that would confirm a guess.
// A receipt proves instead that the same user has sent the same secrets, and that nobody has replaced them since.
//
// After that digest, a receipt can have a second, of the object's salt alone. It shows without the secrets that they
// are still those that were sent. It is zero if the item has kept some of the stored ones.
type receipts struct {
	keys *seal.Keyring
	user string
}

func (r receipts) digest(o *object, secrets string) string {
	sum := sha256.Sum256([]byte(fielddiff.Text([]any{r.user, o.salt, secrets})))
	return string(sum[:])
}

// issue returns a receipt. It is encrypted, so that a backup allows no guessing either. Without a key it is empty.
func (r receipts) issue(id string, o *object, secrets string, sentAll bool) string {
	text := r.digest(o, secrets)
	var ofSalt [sha256.Size]byte
	if sentAll {
		ofSalt = sha256.Sum256(o.salt)
	}
	text += string(ofSalt[:])

	sealed, _ := r.keys.SealText("manifest/"+id, text, "")
	return sealed
}

// open returns the digests of a record's receipt. They are empty if it has none, or if its object has changed since.
func (r receipts) open(stored *table.Item, o *object) (ofSecrets, ofSalt string) {
	if !o.exists() || o.changedSince(stored) {
		return "", ""
	}
	text, err := r.keys.OpenText("manifest/"+stored.ID, stored.Receipt)
	if err != nil || len(text) < sha256.Size {
		return "", ""
	}
	return text[:sha256.Size], text[sha256.Size:]
}

// verify reports whether a record proves that its object holds these secrets.
func (r receipts) verify(stored *table.Item, o *object, secrets string) bool {
	ofSecrets, _ := r.open(stored, o)
	return ofSecrets == r.digest(o, secrets)
}

// covers reports whether a record proves that a manifest, of any user, has supplied all secrets of its object.
func (r receipts) covers(stored *table.Item, o *object) bool {
	ofSecrets, ofSalt := r.open(stored, o)
	if ofSalt == "" {
		return ofSecrets != "" && len(o.salt) == 0
	}
	current := sha256.Sum256(o.salt)
	return ofSalt == string(current[:])
}

func (d *draft) receipts() receipts {
	return receipts{keys: d.deps.Keys, user: auth.FromContext(d.ctx).Name}
}

// countHidden returns how many secrets an item hides.
func countHidden(item any) int { return strings.Count(fielddiff.Text(item), outgoing.Hidden) }

// hasReceipt reports whether an object is known to hold these secrets.
func (d *draft) hasReceipt(id string, o *object, secrets string) bool {
	stored, err := d.recordOf(id)
	return err == nil && d.receipts().verify(stored, o, secrets)
}

// needsSecret reports whether err is an outgoing.ErrSecretNeeded.
func needsSecret(err error) bool {
	return err != nil && slices.ContainsFunc(errs.From(err).Details, func(d errs.Detail) bool { return d.Value == outgoing.Hidden })
}
