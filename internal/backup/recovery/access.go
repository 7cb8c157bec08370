package recovery

import (
	"cmp"
	"fmt"

	"nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/peer/trust"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// Going back to before an intrusion must not let the intruder in again. The services' restore hooks withdraw
// the access that a sequel of the restored state has withdrawn. This file finds the sequels, and reports the result.

// markSequels finds the copies that have all writes of the restored state. One that parted from the original earlier,
// such as a staging cluster, says nothing about the original's access.
func (t *Tool) markSequels(m *state.Machine, copies []state.Copy, out *api.Restored) error {
	return withView(m, func(restored *state.View) error {
		for i, c := range copies {
			isYounger := c.State.Revision() >= restored.Revision()
			switch {
			case !isYounger || t.AreRelated == nil || !t.AreRelated(restored, c.State):
			case state.WasSkipped(c.State, restored.Revision()):
				out.Warnings = append(out.Warnings,
					fmt.Sprintf("cluster %s is a copy of an earlier moment, so access that only it has withdrawn works here", c.Cluster))
			default:
				copies[i].IsSequel = true
			}
		}
		return nil
	})
}

// keepCA keeps the CAs of the restored state for the new cluster, without any that the original has retired by its end,
// which may be nil. A newer CA is never kept, since an intruder may have supplied it.
func keepCA(restored, end *state.View, keys *seal.Keyring, out *api.Restored) (err error) {
	source := restored
	if end != nil && end.Revision() >= restored.Revision() {
		switch retired, added, err := trust.CompareAuthorities(restored, end); {
		case err != nil:
			return err
		case retired && added:
			out.Withdrawn = append(out.Withdrawn, api.Withdrawal{Subject: "the CA", Effect: "is not kept, because it was replaced; clients need a new ca.pem"})
			return nil
		case retired:
			out.Withdrawn = append(out.Withdrawn, api.Withdrawal{Subject: "the former CA", Effect: "stays retired"})
			source = end
		case added:
			out.Warnings = append(out.Warnings, "the copy lacks a rotation of the CA that began since; run `nekoq cluster ca rotate` again")
		}
	}

	out.KeptCA, err = trust.KeepAuthorities(source, out.Dir, keys)
	return err
}

// reportWithdrawn adds the withdrawals to out, with the work that they block.
func (t *Tool) reportWithdrawn(m *state.Machine, withdrawn []state.Withdrawal, out *api.Restored) error {
	byUser, byCredential := map[string]string{}, map[string]string{}
	for _, w := range withdrawn {
		out.Withdrawn = append(out.Withdrawn, api.Withdrawal{Subject: w.Subject, Effect: w.Effect})
		if w.User != "" {
			byUser[w.User] = w.Subject
		}
		if w.Credential != "" {
			byCredential[w.Credential] = w.Subject
		}
	}
	if len(byUser)+len(byCredential) == 0 || t.OwnedWork == nil {
		return nil
	}

	return withView(m, func(view *state.View) error {
		all, err := t.OwnedWork(view)
		if err != nil {
			out.Warnings = append(out.Warnings, "more work may be blocked than is listed: "+errs.From(err).Message)
		}
		for _, work := range all {
			if cause := cmp.Or(byUser[work.Owner.User], byCredential[work.Owner.Credential]); cause != "" {
				out.Blocked = append(out.Blocked, api.BlockedWork{Subject: work.Subject, Cause: cause})
			}
		}
		return nil
	})
}
