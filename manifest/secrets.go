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

// receipts issues and verifies the receipts of one user.
//
// A service does not tell whether a secret equals the stored one, because that would confirm a guess.
// A receipt proves instead that the same user has sent the same secrets, and that nobody has replaced them since.
type receipts struct {
	keys *seal.Keyring
	user string
}

func (r receipts) digest(o *object, secrets string) string {
	sum := sha256.Sum256([]byte(fielddiff.Text([]any{r.user, o.salt, secrets})))
	return string(sum[:])
}

// issue returns a receipt. It is encrypted, so that a backup allows no guessing either. Without a key it is empty.
func (r receipts) issue(id string, o *object, secrets string) string {
	sealed, _ := r.keys.SealText("manifest/"+id, r.digest(o, secrets), "")
	return sealed
}

// verify reports whether a record proves that its object holds these secrets.
func (r receipts) verify(stored *table.Item, o *object, secrets string) bool {
	if !o.exists() || o.changedSince(stored) {
		return false
	}
	digest, err := r.keys.OpenText("manifest/"+stored.ID, stored.Receipt)
	return err == nil && digest == r.digest(o, secrets)
}

func (d *draft) receipts() receipts {
	return receipts{keys: d.deps.Keys, user: auth.FromContext(d.ctx).Name}
}

// hasReceipt reports whether an object is known to hold these secrets.
func (d *draft) hasReceipt(id string, o *object, secrets string) bool {
	stored, err := d.recordOf(id)
	return err == nil && d.receipts().verify(stored, o, secrets)
}

// needsSecret reports whether err is an outgoing.ErrSecretNeeded.
func needsSecret(err error) bool {
	return err != nil && slices.ContainsFunc(errs.From(err).Details, func(d errs.Detail) bool { return d.Value == outgoing.Hidden })
}
