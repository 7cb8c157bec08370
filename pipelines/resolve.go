package pipelines

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/credential"
	"nekoq/pipelines/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/outgoing"
	"nekoq/services/state"
)

// resolved is a definition with the values of its secrets. It is immutable.
type resolved struct {
	spec         *api.Spec
	fingerprint  string        // changes with any configuration item; "" if the definition names none
	demands      []auth.Demand // all that the owner must be allowed
	confidential []string      // the fields that hold a secret item
	bindings     []credential.Binding
}

// resolve replaces the references in spec with their values. It calls allow before it reads an item.
func (s *Service) resolve(
	ctx context.Context, view *state.View, pipeline string, spec *api.Spec, allow func(auth.Demand) error,
) (*resolved, error) {
	r := &resolved{spec: spec, demands: api.Apply.Needs(&api.ApplyRequest{Ref: api.Ref{Name: pipeline}})}
	for _, use := range messagingUses(spec) {
		r.demands = append(r.demands, use.needs...)
	}

	hashes := map[string]string{}
	var credentials []credential.Resolved
	for field, c := range spec.Credentials() {
		if c.Secret == "" {
			credentials = append(credentials, credential.Resolved{Field: field, Value: c.Value})
			continue
		}

		item, reads, err := s.readItem(ctx, view, c.Secret, allow)
		if err != nil {
			return nil, inField(field+".secret", err)
		}
		r.demands = append(r.demands, reads...)
		if item.Confidential {
			r.confidential = append(r.confidential, field)
		}
		credentials = append(credentials, item.credential(field, reads))
		hashes[c.Secret], *c = item.Hash, api.Credential{Value: item.Value}
	}

	r.bindings = credential.Bindings(pipeline, credentials)
	if len(hashes) > 0 {
		sum := sha256.Sum256(fmt.Append(nil, hashes)) // maps are printed in the order of their keys
		r.fingerprint = hex.EncodeToString(sum[:16])
	}
	return r, nil
}

// readItem returns the configuration item AREA/GROUP/KEY, and the permissions that reading it takes.
func (s *Service) readItem(
	ctx context.Context, view *state.View, path string, allow func(auth.Demand) error,
) (item Secret, reads []auth.Demand, err error) {
	area, rest, _ := strings.Cut(path, "/")
	group, key, _ := strings.Cut(rest, "/")
	item, err = s.deps.LookupSecret(ctx, view, area, group, key, func(d auth.Demand) error {
		if !slices.Contains(reads, d) {
			reads = append(reads, d)
		}
		return allow(d)
	})
	if err != nil {
		return Secret{}, nil, err
	}

	item.Value = strings.TrimRight(item.Value, "\r\n") // as echo and editors leave it
	if item.Value == "" || len(item.Value) > maxCredentialBytes {
		return Secret{}, nil, errs.New(errs.FailedPrecond, "%s has %d bytes; a credential has 1 to %d", path, len(item.Value), maxCredentialBytes)
	}
	return item, reads, nil
}

func (item Secret) credential(field string, reads []auth.Demand) credential.Resolved {
	c := credential.Resolved{Field: field, Value: item.Value, Secret: item.Confidential, Composed: item.Composed, PlainHash: item.PlainHash}
	for _, d := range reads {
		if d.Resource.Kind == item.Resource.Kind && d.Resource != item.Resource {
			c.Nested = append(c.Nested, d.Resource.Name)
		}
	}
	return c
}

// resolveStored resolves a stored definition. A runtime may get the result only after checkApproval.
func (s *Service) resolveStored(ctx context.Context, view *state.View, p *table.Pipeline) (*resolved, error) {
	spec, err := storedSpec(p)
	if err != nil {
		return nil, err
	}
	if err := s.unseal(p.Name, spec); err != nil {
		return nil, err
	}
	if err := outgoing.RequireSecrets(literals(spec)); err != nil {
		return nil, err
	}

	// A configuration item can be changed to refer to a secret that the pipeline's author may not read.
	return s.resolve(ctx, view, p.Name, spec, func(d auth.Demand) error {
		if auth.AllowsAll(s.deps.Auth) || slices.Contains(p.Grants, d.Resource.String()) {
			return nil
		}
		return errs.New(errs.FailedPrecond, "it now needs %s %s; apply the pipeline again as a user who may read that",
			d.Resource.Kind, d.Resource.Name).
			Wrap(errNeedsApply)
	})
}

// task returns the first task of a pipeline, without a token.
func (r *resolved) task(p *table.Pipeline) api.Task {
	return api.Task{
		Pipeline: p.Name, ID: p.ID, Epoch: p.Epoch, Spec: *r.spec, Confidential: r.confidential,
		Revision: p.Revision, InitialTables: p.TableChanges.Initial, Recopies: p.TableChanges.Recopies, Skipped: p.Skipped,
		KeepsAMQP: keepsAMQP(p.KeepsAMQP, r.spec),
	}
}
