package rabbitmq

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// maxNamedUsers limits the names in the warning about users without a password.
const maxNamedUsers = 20

// passwordWork holds the results of the slow steps, for the further attempts of a change.
type passwordWork struct {
	hashes map[passwordChange][]byte
	isSame map[newHash]bool
}

// passwordChange holds all that the hash of a plain-text password depends on.
type passwordChange struct{ user, oldHash, password string }

// userChange is what a plan would write for one user.
type userChange struct {
	row       accesstable.RabbitUser
	isNew     bool
	sameTags  bool
	mayResalt *newHash // set if the new hash may be of the present password
}

// setUsers plans new users, and changes of tags and passwords.
func (p *plan) setUsers(ctx context.Context, given []User) error {
	users, err := p.mergeUsers(given)
	if err != nil {
		return err
	}

	var changes []userChange
	for _, u := range users {
		change, err := p.changeOf(ctx, u)
		if err != nil {
			return p.aboutUser(u.Name).wrap(err)
		}
		changes = append(changes, change)
	}
	p.keepSamePasswords(ctx, changes)

	for _, c := range changes {
		if c.sameTags && !c.row.SetPassword {
			continue
		}
		batch := p.batch(len(record.Encode(&c.row)))
		batch.Users = append(batch.Users, c.row)
		p.count(c.isNew)
	}
	return nil
}

// mergeUsers validates the users, and combines those of one name as if they were set one after the other.
func (p *plan) mergeUsers(given []User) (users []*User, err error) {
	byName := map[string]*User{}
	for _, u := range given {
		if err := u.Check(p.aboutUser(u.Name)); err != nil {
			return nil, p.aboutUser(u.Name).wrap(err)
		}
		earlier := byName[u.Name]
		if earlier == nil {
			byName[u.Name] = &u
			users = append(users, &u)
			continue
		}

		if u.Tags == nil {
			u.Tags = earlier.Tags
		}
		if u.setsPassword() {
			*earlier = u
		} else {
			earlier.Tags = u.Tags
		}
	}
	return users, nil
}

// changeOf compares a user with the stored one, and checks that the caller may make the change.
func (p *plan) changeOf(ctx context.Context, u *User) (userChange, error) {
	old, exists := p.stored.User(u.Name)
	if !isOrdinaryName(u.Name) && (!exists || u.setsPassword()) {
		return userChange{}, errs.New(errs.InvalidArgument,
			"a name has 1 to %d bytes of UTF-8, and NekoQ reserves root, anonymous, service/…, oidc/… and nqs_…; rename it", accesstable.MaxName)
	}

	c := userChange{row: accesstable.RabbitUser{Name: u.Name, Tags: u.Tags}, isNew: !exists}
	if !exists {
		old = &accesstable.Rights{}
		c.row.Networks = u.Networks(p.aboutUser(u.Name))
	} else if u.Tags == nil {
		c.row.Tags = old.CurrentTags()
	}
	c.sameTags = exists && slices.Equal(c.row.Tags, old.CurrentTags())

	// Whether one of NekoQ's own users has a password is not for the tag administrator to learn.
	isRabbitUser := !exists || isFromRabbitMQ(old.Origin)
	getsNoPassword := isRabbitUser && len(old.Hash) == 0 && !u.setsPassword()
	if getsNoPassword || u.removesPassword() {
		p.passwordless = append(p.passwordless, u.Name)
	}
	if c.sameTags && !u.setsPassword() {
		return c, nil
	}

	// The comparison of passwords comes second, because it would confirm a guess.
	if err := p.authorize(ctx, u.Name); err != nil {
		return c, err
	}
	err := p.setPassword(ctx, &c, u, &old.User)
	return c, err
}

// setPassword leaves an unchanged password alone, because a new one ends the user's connections.
func (p *plan) setPassword(ctx context.Context, c *userChange, u *User, old *accesstable.User) error {
	row := &c.row
	switch {
	case u.PasswordHash != "":
		row.Hash = u.Hash()
		row.Fingerprint = api.HashFingerprint(row.Hash)
		row.SetPassword = !bytes.Equal(row.Fingerprint, old.Fingerprint)
		if epoch := old.PasswordEpoch(); row.SetPassword && epoch != 0 {
			c.mayResalt = &newHash{User: u.Name, Epoch: epoch, Hash: string(row.Hash)}
		}
	case u.Password != "":
		hash, err := p.cachedHash(ctx, passwordChange{user: u.Name, oldHash: string(old.Hash), password: u.Password})
		if err != nil {
			return err
		}
		row.Hash = hash
		row.SetPassword = !bytes.Equal(row.Hash, old.Hash)
	default:
		row.SetPassword = u.ClearPassword && len(old.Hash) > 0
	}
	return nil
}

// keepSamePasswords takes the hashes out of the changes that only have a new salt.
func (p *plan) keepSamePasswords(ctx context.Context, changes []userChange) {
	if p.work == nil {
		return
	}

	var unknown []newHash
	for _, c := range changes {
		if c.mayResalt == nil {
			continue
		}
		if _, wasAsked := p.work.isSame[*c.mayResalt]; !wasAsked {
			unknown = append(unknown, *c.mayResalt)
		}
	}
	p.matcher().matchAnywhere(ctx, unknown, p.work.isSame)

	for i := range changes {
		if c := &changes[i]; c.mayResalt != nil && p.work.isSame[*c.mayResalt] {
			c.row = accesstable.RabbitUser{Name: c.row.Name, Tags: c.row.Tags}
		}
	}
}

// warnOfPasswordless adds one warning for all users without a password, and puts it first, so that no limit drops it.
func (p *plan) warnOfPasswordless() {
	if len(p.passwordless) == 0 {
		return
	}

	var names []string
	for _, name := range p.passwordless[:min(len(p.passwordless), maxNamedUsers)] {
		names = append(names, fmt.Sprintf("%.200q", name))
	}
	list := strings.Join(names, ", ")
	if more := len(p.passwordless) - len(names); more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}

	who := "the users " + list + " have"
	if len(names) == 1 {
		who = "the user " + list + " has"
	}
	warning := who + " no password, and can log in only with a token or a certificate; set password or password_hash, which an export omits"
	p.Warnings = slices.Insert(p.Warnings, 0, warning)
}

// cachedHash is hash, but reuses the result of an earlier attempt. It returns nil if the plan is only checked.
func (p *plan) cachedHash(ctx context.Context, c passwordChange) ([]byte, error) {
	p.passwords++
	if p.passwords > maxPasswords {
		return nil, errs.New(errs.TooLarge, "more than %d users have a password in plain text; use password_hash", maxPasswords)
	}
	if p.work == nil {
		return nil, nil
	}
	if hash := p.work.hashes[c]; hash != nil {
		return hash, nil
	}

	hash, err := p.hash(ctx, c)
	if err != nil {
		return nil, err
	}
	p.work.hashes[c] = hash
	return hash, nil
}

// hash returns the old hash if it matches the password, and otherwise a new one.
func (p *plan) hash(ctx context.Context, c passwordChange) ([]byte, error) {
	if old := []byte(c.oldHash); len(old) > 0 {
		matches, _, err := p.Passwords.Verify(ctx, old, c.password)
		if err != nil {
			return nil, err
		}
		if matches {
			return old, nil
		}
	}

	if err := p.Passwords.CheckExpanded(ctx, c.password, []byte(c.oldHash)); err != nil {
		return nil, err
	}
	return p.Passwords.Hash(ctx, c.password)
}
