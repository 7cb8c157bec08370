package pipelines

import (
	"context"
	"errors"
	"slices"
	"strings"

	"nekoq/pipelines/internal/table"
	"nekoq/services/audit"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// errNeedsApply is the cause of the errors that say that a configuration item has changed what was approved.
var errNeedsApply = errors.New("the pipeline must be applied again")

// approvedBy returns the approval of a definition as it resolves now.
func (r *resolved) approvedBy(o owner.Owner) table.Approval {
	a := table.Approval{Recorded: true, Owner: o}
	for _, b := range r.bindings {
		a.Bindings = append(a.Bindings, b.Digest)
	}
	slices.Sort(a.Bindings)
	return a
}

// redirected returns the fields with a secret that would go to a destination which was not approved.
func (r *resolved) redirected(a *table.Approval) (fields []string) {
	for _, b := range r.bindings {
		if _, approved := slices.BinarySearch(a.Bindings, b.Digest); a.Recorded && !approved {
			fields = append(fields, b.Field)
		}
	}
	return fields
}

// checkApproval returns why no runtime may get a pipeline. The permissions that it sees are at least as
// new as the view that r was resolved in, so a secret that is published after a revocation stays here.
func (s *Service) checkApproval(e *table.Entry, r *resolved) error {
	if err := s.checkOwner(e, r); err != nil {
		return err
	}
	return checkDestinations(e, r, "")
}

// checkCleanup is checkApproval for dropping a replication slot. That uses only the source, and needs
// no owner as long as it reveals no new secret.
func (s *Service) checkCleanup(e *table.Entry, r *resolved) error {
	if err := s.checkOwner(e, r); err != nil && r.fingerprint != e.Tasks[0].Secrets {
		return err
	}
	return checkDestinations(e, r, "source.")
}

func (s *Service) checkOwner(e *table.Entry, r *resolved) error {
	return s.deps.Owners.Check(e.Approval.Owner, r.demands...)
}

// checkDestinations rejects a redirected secret in the fields with a prefix.
func checkDestinations(e *table.Entry, r *resolved, prefix string) error {
	for _, field := range r.redirected(&e.Approval) {
		if strings.HasPrefix(field, prefix) {
			return errs.New(errs.FailedPrecond, "%s: a changed configuration item would send a secret to a new destination; "+
				"review the items that the pipeline names, and apply the pipeline again with its secrets", field).With(errs.Detail{Field: field}).
				Wrap(errNeedsApply)
		}
	}
	return nil
}

// findAdoptions approves the pipelines that were applied before clusterversion.Owners as they resolve now.
// Their owners are the users whom the audit log names.
func (p *planner) findAdoptions(view *state.View, entries []*table.Entry) (adoptions []table.Adoption, err error) {
	entries = slices.DeleteFunc(slices.Clone(entries), func(e *table.Entry) bool {
		return e.Approval.Recorded || p.definitions[e.Name].resolved == nil
	})
	if len(entries) == 0 {
		return nil, nil
	}

	revisions := make([]uint64, len(entries))
	for i, e := range entries {
		revisions[i] = e.Revision
	}
	actors, err := audit.Actors(view, "pipeline", revisions)
	if err != nil {
		return nil, err
	}

	for _, e := range entries {
		approval := p.definitions[e.Name].approvedBy(owner.Owner{}.OrActor(actors[e.Revision]))
		adoptions = append(adoptions, table.Adoption{Name: e.Name, Revision: e.Revision, Approval: approval})
	}
	return adoptions, nil
}

// adopt stores adoptions. Those that are left after an error are found again.
func (p *planner) adopt(ctx context.Context, adoptions []table.Adoption) error {
	for batch := range slices.Chunk(adoptions, table.MaxAdoptions) {
		if _, err := replica.Submit(ctx, p.deps.Replica, table.KindAdopt, record.Encode(&table.Adopt{Pipelines: batch})); err != nil {
			return err
		}
	}
	return nil
}
