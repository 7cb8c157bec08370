package manifest

import (
	"crypto/sha256"
	"slices"
	"strings"

	"nekoq/manifest/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/outgoing"
)

// A service does not tell whether a secret equals the stored one, because that would confirm a guess.
// A receipt proves instead that the same user has sent the same secrets, and that nobody has replaced them since.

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

func (p *plan) digest(o *object, secrets string) string {
	sum := sha256.Sum256([]byte(fielddiff.Text([]any{auth.FromContext(p.ctx).Name, o.salt, secrets})))
	return string(sum[:])
}

// receipt is encrypted, so that a backup allows no guessing either. Without a key there is none.
func (p *plan) receipt(id string, o *object, secrets string) string {
	sealed, _ := p.deps.Keys.SealText("manifest/"+id, p.digest(o, secrets), "")
	return sealed
}

// hasReceipt reports whether an object is known to hold these secrets.
func (p *plan) hasReceipt(id string, o *object, secrets string) bool {
	stored, err := p.recordOf(id)
	if err != nil || o.item == nil || o.revision > stored.Revision {
		return false
	}
	digest, err := p.deps.Keys.OpenText("manifest/"+id, stored.Receipt)
	return err == nil && digest == p.digest(o, secrets)
}

// needsSecret reports whether err is an outgoing.ErrSecretNeeded.
func needsSecret(err error) bool {
	return err != nil && slices.ContainsFunc(errs.From(err).Details, func(d errs.Detail) bool { return d.Value == outgoing.Hidden })
}
