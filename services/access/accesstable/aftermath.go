package accesstable

import (
	"fmt"
	"slices"
	"strings"

	"nekoq/services/access/credentials"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// Aftermath says what becomes of the credentials that a token or key has created, when it is removed. Without
// Cascade and Undecided, they stay.
type Aftermath struct {
	// Cascade revokes them.
	Cascade bool
	// Undecided rejects the removal if some are still valid. Otherwise whoever stole a token would keep access
	// through a second one, while its owner believes that the leak is closed.
	Undecided bool
	// Caller is the credential that sent the request. If it is one of them, the removal ends a rotation, and
	// Undecided does not apply.
	Caller string
	// User, if set, is the only user whose credentials may be revoked or shown.
	User string
}

// Check returns the error that removing a credential would cause at a time, in Unix nanoseconds.
func (a *Aftermath) Check(r state.Reader, source string, now int64) error {
	_, err := a.check(r, readCredentials(r), source, now)
	return err
}

// check is Check, and also returns the descendants that the caller may see.
func (a *Aftermath) check(r state.Reader, all credentialSet, source string, now int64) (visible []string, err error) {
	descendants := all.descendantsOf(r, source)
	isHidden := func(descendant string) bool { return a.User != "" && a.User != all[descendant].user }
	hasExpired := func(descendant string) bool { return all[descendant].expires != 0 && all[descendant].expires <= now }

	if a.Cascade && slices.ContainsFunc(descendants, isHidden) {
		kind, _ := credentials.SplitBy(source)
		return nil, errs.New(errs.Forbidden,
			"cascade: the %s has created credentials of other users, which only an administrator of all users can revoke", kind)
	}

	valid := slices.DeleteFunc(slices.Clone(descendants), hasExpired)
	if a.Undecided && len(valid) > 0 && !slices.Contains(valid, a.Caller) {
		count := len(valid)
		return nil, all.errUndecided(source, slices.DeleteFunc(valid, isHidden), count)
	}
	return slices.DeleteFunc(descendants, isHidden), nil
}

// maxListedDescendants keeps an error readable. It affects the results of appliers.
const maxListedDescendants = 50

// errUndecided lists the visible ones of the count valid credentials that source has created.
func (all credentialSet) errUndecided(source string, visible []string, count int) error {
	var list []string
	for _, descendant := range visible[:min(len(visible), maxListedDescendants)] {
		c := all[descendant]
		text := strings.Replace(descendant, "/", " ", 1) + " of " + c.user
		if c.name != "" {
			text += " (" + c.name + ")"
		}
		list = append(list, text)
	}
	if more := len(visible) - len(list); more > 0 {
		list = append(list, fmt.Sprintf("%d more", more))
	}
	if hidden := count - len(visible); hidden > 0 {
		list = append(list, fmt.Sprintf("%d of other users", hidden))
	}

	kind, id := credentials.SplitBy(source)
	return errs.New(errs.FailedPrecond, "nothing was revoked, because %s %s has created other credentials: %s; "+
		"revoke them too with cascade (--cascade), or keep them with keep_created (--keep-created)", kind, id, strings.Join(list, ", "))
}
