package table

import (
	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// KeepKeysWithdrawn withdraws the host keys and enrolment tokens that were withdrawn after the restored moment.
func KeepKeysWithdrawn(tx *state.Tx, r *state.Restoration) error {
	for _, sequel := range r.Sequels() {
		if err := keepHostsRemoved(tx, r, sequel); err != nil {
			return err
		}
		if err := keepInvitesSpent(tx, r, sequel); err != nil {
			return err
		}
	}
	return nil
}

// keepHostsRemoved removes the hosts whose keys a sequel rejects. Removing a host is the only way to revoke its key.
func keepHostsRemoved(tx *state.Tx, r *state.Restoration, sequel state.Reader) error {
	var hosts []Host
	if err := statetable.Each(tx, Hosts, nil, nil, func(h *Host) { hosts = append(hosts, *h) }); err != nil {
		return err
	}

	for _, h := range hosts {
		later, _, err := statetable.Read[Host](sequel, Hosts, []byte(h.Name))
		if err != nil {
			return err
		}
		if later.KeyHash == h.KeyHash {
			continue
		}

		if _, err := applyRemove(tx, h.Ref()); err != nil {
			return err
		}
		r.ReportWithdrawal(state.Withdrawal{Subject: "host " + h.Name, Effect: "stays removed; enrol it again with `nekoq host invite`"})
	}
	return nil
}

// keepInvitesSpent leaves an enrolment token no more uses than it has in a sequel.
func keepInvitesSpent(tx *state.Tx, r *state.Restoration, sequel state.Reader) error {
	var invites []Invite
	if err := ScanInvites(tx, func(i *Invite) { invites = append(invites, *i) }); err != nil {
		return err
	}

	for _, invite := range invites {
		later, exists, err := statetable.Read[Invite](sequel, Invites, []byte(invite.ID))
		if err != nil {
			return err
		}
		if !invite.IsValid(tx.Time()) || later.UsesLeft >= invite.UsesLeft {
			continue
		}

		subject := "enrolment token " + invite.ID
		if !exists {
			if _, err := applyInviteDelete(tx, invite); err != nil {
				return err
			}
			r.ReportWithdrawal(state.Withdrawal{Subject: subject, Effect: "stays revoked"})
			continue
		}

		invite.UsesLeft = later.UsesLeft
		tx.Put(Invites, []byte(invite.ID), record.Encode(&invite))
		if invite.UsesLeft == 0 {
			r.ReportWithdrawal(state.Withdrawal{Subject: subject, Effect: "stays used up"})
		}
	}
	return nil
}
