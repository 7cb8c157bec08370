package table

import (
	"fmt"
	"time"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The table and commands of enrolment.
const (
	Invites state.TableID = 0x182 // ID → Invite

	KindInviteCreate command.Kind = 0x6008 // Invite, with its lifetime in Expires; the result is the stored Invite
	KindInviteDelete command.Kind = 0x6009 // Invite; only its ID is read
	KindEnrol        command.Kind = 0x600a // Enrolment; the result is the Host
)

// Invite is a row of Invites.
type Invite struct {
	ID         string
	SecretHash string
	Area       string
	Labels     map[string]string
	UsesLeft   int
	Expires    int64
	Rewound    statetable.Rewound
}

// Fields is the stored form.
func (i *Invite) Fields(c *record.Codec) {
	c.String(&i.ID)
	c.String(&i.SecretHash)
	c.String(&i.Area)
	c.StringMap(&i.Labels)
	record.Int(c, &i.UsesLeft)
	c.Int(&i.Expires)
	i.Rewound.Fields(c)
}

// IsValid reports whether a host can enrol with the token at a time.
func (i *Invite) IsValid(now int64) bool { return i.UsesLeft > 0 && now < i.Expires }

// Enrolment adds a host.
type Enrolment struct {
	Invite, SecretHash      string
	Name, KeyHash, Hardware string
	Facts                   Facts
	Cluster                 bool
}

// Fields is the stored form.
func (e *Enrolment) Fields(c *record.Codec) {
	for _, s := range []*string{&e.Invite, &e.SecretHash, &e.Name, &e.KeyHash, &e.Hardware} {
		c.String(s)
	}
	e.Facts.Fields(c)
	c.Bool(&e.Cluster)
}

func registerInvites(reg *state.Registry, areas Areas) {
	reg.Table(Invites, "host_invites")

	reg.Handle(KindInviteCreate, "host_invite_create", clusterversion.Hosts, statetable.Decoded(func(tx *state.Tx, p Invite) ([]byte, error) {
		return applyInviteCreate(tx, p, areas)
	}))
	reg.Handle(KindInviteDelete, "host_invite_delete", clusterversion.Hosts, statetable.Decoded(applyInviteDelete))
	reg.Handle(KindEnrol, "host_enrol", clusterversion.Hosts, statetable.Decoded(func(tx *state.Tx, p Enrolment) ([]byte, error) {
		return applyEnrol(tx, p, areas)
	}))
	reg.Audited(KindInviteCreate, KindInviteDelete, KindEnrol)
	reg.Essential(KindInviteDelete)
	state.Payload[Invite](reg, KindInviteCreate, KindInviteDelete)
	statetable.OnClockStep(reg, Invites, func(i *Invite, from, now int64) { i.Expires += int64(i.Rewound.Follow(from, now)) })
}

// GetInvite returns an enrolment token, or not_found.
func GetInvite(r state.Reader, id string) (*Invite, error) {
	i, err := statetable.Get[Invite](r, Invites, []byte(id))
	if err == nil && i == nil {
		return nil, errs.New(errs.NotFound, "enrolment token %q not found", id).With(errs.Detail{Field: "invite", Value: id})
	}
	return i, err
}

// ScanInvites calls fn for all enrolment tokens, also for those that are no longer valid.
func ScanInvites(r state.Reader, fn func(*Invite)) error {
	return statetable.Each(r, Invites, nil, nil, fn)
}

func applyInviteCreate(tx *state.Tx, invite Invite, areas Areas) ([]byte, error) {
	if err := requireArea(tx, areas, invite.Area); err != nil {
		return nil, err
	}

	valid, invalid, err := TallyInvites(tx, levelsIn(tx, areas), tx.Time())
	if err != nil {
		return nil, err
	}
	if !valid.allows(tx, invite.Area, 1) {
		return nil, errs.New(errs.QuotaExceeded,
			"too many valid enrolment tokens: %s, which is the maximum; revoke some, or use one token for many hosts", valid.Usage())
	}

	// Invalid tokens stay until room is needed, so that an agent learns why its token fails.
	if int(valid.used)+len(invalid) >= api.MaxInvites {
		for _, id := range invalid {
			tx.Delete(Invites, []byte(id))
		}
	}
	invite.Expires += tx.Time()
	stored := record.Encode(&invite)
	tx.Put(Invites, []byte(invite.ID), stored)
	noteHost(tx, invite.Area, "*", "invite",
		fmt.Sprintf("token %s, uses %d, labels %s", invite.ID, invite.UsesLeft, formatLabels(invite.Labels)))
	return stored, nil
}

func applyInviteDelete(tx *state.Tx, p Invite) ([]byte, error) {
	invite, err := GetInvite(tx, p.ID)
	if err != nil {
		return nil, err
	}

	tx.Delete(Invites, []byte(invite.ID))
	noteHost(tx, invite.Area, "*", "revoke", "token "+invite.ID)
	return nil, nil
}

// CheckEnrolment returns the token of a valid enrolment, or the host if the enrolment has happened
// already. Nodes call it before they propose, so that a wrong token costs no log entry.
func CheckEnrolment(r state.Reader, p *Enrolment, now int64) (*Invite, *Host, error) {
	const remedy = "; create another with `nekoq host invite`"
	invite, err := statetable.Get[Invite](r, Invites, []byte(p.Invite))
	if err != nil {
		return nil, nil, err
	}
	if invite == nil || invite.SecretHash != p.SecretHash {
		return nil, nil, errs.New(errs.Unauthenticated, "the enrolment token was revoked, has expired or belongs to another cluster"+remedy)
	}
	h, err := statetable.Get[Host](r, Hosts, []byte(p.Name))

	switch {
	case err != nil || (h != nil && h.KeyHash == p.KeyHash):
		return nil, h, err
	case now >= invite.Expires:
		return nil, nil, errs.New(errs.Unauthenticated, "the enrolment token expired at %s"+remedy,
			time.Unix(0, invite.Expires).UTC().Format(time.RFC3339))
	case invite.UsesLeft == 0:
		return nil, nil, errs.New(errs.Unauthenticated, "the enrolment token is used up"+remedy)
	case h != nil && h.Hardware == p.Hardware:
		// Anybody can claim a hardware hash, so it does not permit taking the name over.
		return nil, nil, errs.New(errs.AlreadyExists,
			"host %q is already enrolled from this machine; after a reinstall, run `nekoq host remove %s` and join again", p.Name, p.Name)
	case h != nil:
		return nil, nil, errs.New(errs.AlreadyExists,
			"host %q is already enrolled from another machine; choose another name with --name, or run `nekoq host remove %s`", p.Name, p.Name)
	}
	return invite, nil, nil
}

func applyEnrol(tx *state.Tx, p Enrolment, areas Areas) ([]byte, error) {
	invite, enrolled, err := CheckEnrolment(tx, &p, tx.Time())
	if err != nil {
		return nil, err
	}
	if enrolled != nil {
		return record.Encode(enrolled), nil
	}
	if err := requireArea(tx, areas, invite.Area); err != nil {
		return nil, err
	}

	if err := checkHostLimit(tx, invite.Area, areas); err != nil {
		return nil, err
	}

	if p.Cluster {
		if err := admitCluster(tx, p.Hardware, []byte(p.KeyHash)); err != nil {
			return nil, err
		}
	}

	invite.UsesLeft--
	tx.Put(Invites, []byte(invite.ID), record.Encode(invite))
	noteHost(tx, invite.Area, p.Name, state.Created, "token "+invite.ID)
	return putHost(tx, &Host{
		Name: p.Name, Area: invite.Area, Labels: invite.Labels, Facts: p.Facts, Hardware: p.Hardware, KeyHash: p.KeyHash,
		Revision: tx.Next(), Enrolled: tx.Time(), Since: tx.Time(), Cluster: p.Cluster,
	}, api.EventEnrolled), nil
}
