package consul

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"slices"
	"time"

	"nekoq/cmd/nekoq/internal/migrate/accounts"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
)

// managementPolicyID is the ID of the built-in policy global-management, which can be renamed.
const managementPolicyID = "00000000-0000-0000-0000-000000000001"

// aclReader reads tokens, roles and policies.
type aclReader struct {
	client   *client
	tokens   aclCache[accounts.ConsulToken]
	policies aclCache[accounts.ConsulPolicy]
	index    uint64 // of the latest change that was read
}

// checkToken requires a management token. Any other gets filtered lists with the status 200, and old
// versions give no sign of that. So does a management token whose second policy denies something.
func (r *aclReader) checkToken(ctx context.Context) error {
	type link struct{ ID string }
	type holder struct{ Policies, Roles []link }

	var token holder
	if _, err := r.client.get(ctx, "acl/token/self", &token); err != nil {
		return err
	}
	for _, ref := range token.Roles {
		var role holder
		if _, err := r.client.get(ctx, "acl/role/"+url.PathEscape(ref.ID), &role); err != nil {
			return err
		}
		token.Policies = append(token.Policies, role.Policies...)
	}

	if !slices.Equal(slices.Compact(token.Policies), []link{{managementPolicyID}}) {
		return errs.New(errs.Forbidden, "Consul may hide keys and services from this token; %s", needManagementToken)
	}
	return nil
}

// read returns Consul's credentials, translated for NekoQ.
func (r *aclReader) read(ctx context.Context, agent *agentInfo) (_ *accounts.Set, err error) {
	config := &agent.DebugConfig
	acl := accounts.ConsulACL{
		Enabled: config.ACLsEnabled, KeyListPolicy: config.ACLEnableKeyListPolicy, Datacenter: agent.Config.Datacenter,
		DefaultPolicy: cmp.Or(config.ACLResolverSettings.ACLDefaultPolicy, config.ACLDefaultPolicy, "deny"),
	}
	if !acl.Enabled {
		return accounts.FromConsul(acl), nil
	}

	// In this order, a new token does not lack a role or policy that restricts it.
	var tokens, roles, policies uint64
	if acl.Tokens, tokens, err = r.tokens.read(ctx, r.client, "acl/tokens", "acl/token/"); err != nil {
		return nil, err
	}
	if roles, err = r.client.get(ctx, "acl/roles", &acl.Roles); err != nil {
		return nil, err
	}
	if acl.Policies, policies, err = r.policies.read(ctx, r.client, "acl/policies", "acl/policy/"); err != nil {
		return nil, err
	}

	r.index = max(tokens, roles, policies)
	return accounts.FromConsul(acl), nil
}

// aclVersion is an entry in a list of tokens or policies.
type aclVersion struct {
	ID, AccessorID, Hash string
	ModifyIndex          uint64
}

// Consul gives a new legacy token its accessor ID in the background, and the token cannot be read without one.
const (
	accessorTimeout      = 30 * time.Second
	accessorPollInterval = 500 * time.Millisecond
)

// listVersions returns a list once all its entries have an ID.
func listVersions(ctx context.Context, c *client, path string) ([]aclVersion, uint64, error) {
	for deadline := time.Now().Add(accessorTimeout); time.Now().Before(deadline); {
		var versions []aclVersion
		index, err := c.get(ctx, path, &versions)
		if err != nil || !slices.ContainsFunc(versions, func(v aclVersion) bool { return v.AccessorID == "" && v.ID == "" }) {
			return versions, index, err
		}
		if !sleep.For(ctx, accessorPollInterval) {
			return nil, 0, errs.From(ctx.Err())
		}
	}

	return nil, 0, errs.New(errs.FailedPrecond,
		"a legacy token in Consul still has no accessor ID after %v; run the command again when `consul acl token list` shows one for every token",
		accessorTimeout)
}

// aclCache holds tokens or policies. Lists omit their secrets and rules, so each one takes a request.
type aclCache[T any] map[aclVersion]json.RawMessage

// read returns the objects of a list. It requests only those that have changed since the last call.
func (cache *aclCache[T]) read(ctx context.Context, c *client, listPath, objectPath string) (objects []T, index uint64, err error) {
	versions, index, err := listVersions(ctx, c, listPath)
	if err != nil {
		return nil, 0, err
	}

	current, size := aclCache[T]{}, 0
	for _, version := range versions {
		path := objectPath + url.PathEscape(cmp.Or(version.AccessorID, version.ID))
		raw, cached := (*cache)[version]
		if !cached {
			if _, err := c.get(ctx, path, &raw); isACLNotFound(err) && isUnlisted(ctx, c, listPath, version) {
				continue
			} else if err != nil {
				return nil, 0, err
			}
		}

		if size += len(raw); size > maxValueBytes {
			return nil, 0, errs.New(errs.FailedPrecond, "Consul's %s have more than %d MiB of JSON; delete the unused ones", listPath, maxValueBytes>>20)
		}
		var object T
		if err := json.Unmarshal(raw, &object); err != nil {
			return nil, 0, errs.New(errs.FailedPrecond, "cannot decode Consul's %s: %v", path, err)
		}
		current[version], objects = raw, append(objects, object)
	}

	*cache = current
	return objects, index, nil
}

// isUnlisted reports whether an object has been deleted. A restarting server fails to find existing ones
// too, and a token would gain access if one of its policies were skipped.
func isUnlisted(ctx context.Context, c *client, listPath string, object aclVersion) bool {
	var versions []aclVersion
	_, err := c.get(ctx, listPath, &versions)
	return err == nil && !slices.ContainsFunc(versions, func(v aclVersion) bool { return v.ID == object.ID && v.AccessorID == object.AccessorID })
}
