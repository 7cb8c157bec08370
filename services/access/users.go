package access

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

func (s *Service) self(ctx context.Context, _ *operation.Empty) (*api.Self, error) {
	d := s.store.directory()
	out := &api.Self{Enabled: d.Enabled}
	if s.sso.provider != nil {
		out.OIDC = s.sso.provider.Name()
	}
	p := auth.FromContext(ctx)
	if perms, err := s.authorizer.permissionsOf(d, &p); d.Enabled && err == nil {
		out.User = perms.Name
		out.Roles = perms.AllRoles()
		out.Groups = perms.GroupNames()
		out.Token = p.Shown.Token
		out.Changes = allowedKinds(perms, &p, auth.ChangeActions()...)
		out.Reads = allowedKinds(perms, &p, auth.Read)
	} else if !d.Enabled {
		out.Changes = policy.Kinds()
		out.Reads = policy.Kinds()
	}
	return out, nil
}

// allowedKinds returns the resource kinds in which the caller may perform one of the actions on at least one name.
func allowedKinds(perms *accesstable.Rights, p *auth.Principal, actions ...auth.Action) []string {
	out := []string{}
	for _, kind := range append(policy.Kinds(), "system") {
		allowed := func(a auth.Action) bool {
			q := accesstable.Question{Action: a, Kind: kind, Names: policy.PrefixSpan(""), Door: p.Door, From: policy.AddressOf(p.Addr)}
			return len(perms.Within(&q)) > 0
		}
		if !slices.Contains(out, kind) && slices.ContainsFunc(actions, allowed) {
			out = append(out, kind)
		}
	}
	return out
}

// LogIn verifies a password and creates a session. If the request has a token instead, it verifies the
// token and returns it as the session.
func (s *Service) LogIn(ctx context.Context, req *api.LogInRequest) (*api.Session, error) {
	if d := s.store.directory(); !d.Enabled {
		return nil, errs.New(errs.FailedPrecond, "authentication is disabled: all requests are allowed and no login is needed")
	}

	addr := auth.FromContext(ctx).Addr
	if token := strings.TrimSpace(req.Token); token != "" {
		p, err := s.Identify(ctx, "Bearer "+token, addr)
		if err != nil {
			return nil, err
		}
		return &api.Session{Token: token, Until: s.clock.Now().Add(s.cfg.SessionTTL).Truncate(time.Second), User: p.Name}, nil
	}

	d, u, err := s.authenticator.checkPassword(ctx, req.User, req.Password, addr)
	if err != nil {
		return nil, err
	}
	return s.sessions.issue(ctx, d, u, "password"), nil
}

func (s *Service) changePassword(ctx context.Context, req *api.PasswordRequest) (*operation.Empty, error) {
	p := auth.FromContext(ctx)
	if _, err := s.authorizer.permissionsOf(s.store.directory(), &p); err != nil {
		return nil, err
	}
	if _, _, err := s.authenticator.checkPassword(ctx, p.Name, req.Old, p.Addr); err != nil {
		return nil, err
	}
	_, err := s.setUser(ctx, &api.SetUserRequest{User: p.Name, Password: &req.New})
	return &operation.Empty{}, err
}

func (s *Service) can(ctx context.Context, req *api.CanRequest) (*api.Verdict, error) {
	parsed, err := policy.Parse("resource", "allow "+req.Action+" "+quoteResource(req.Resource))
	if err != nil {
		return nil, err
	}
	d, err := s.store.linearizableDirectory(ctx)
	if err != nil {
		return nil, err
	}

	p := auth.FromContext(ctx)
	user := req.User
	token := ""
	if user == "" {
		user = p.Name
		token = p.Shown.Token
	}
	if !d.Enabled {
		return &api.Verdict{Allowed: true, Reason: "authentication is disabled: all requests are allowed"}, nil
	}
	perms, ok := d.Who(user, token, s.clock.Now())
	if !ok && user == auth.Anonymous {
		return &api.Verdict{Reason: "without credentials, only health checks and login work: no user named anonymous grants more"}, nil
	}
	if _, isAccount := d.User(accesstable.ServicePrefix + user); !ok && isAccount {
		return nil, errs.New(errs.NotFound, "user: user %q not found or disabled; the service account is named %s",
			user, accesstable.ServicePrefix+user)
	}
	if !ok {
		return nil, errs.New(errs.NotFound, "user: user %q not found or disabled", user)
	}

	if parsed.Kind == policy.MQTT {
		return s.canMQTT(perms, req, parsed.Names.From)
	}

	q := accesstable.Question{
		Action: auth.Action(req.Action),
		Kind:   parsed.Kind,
		Names:  parsed.Names,
		Door:   cmp.Or(req.Door, "http"),
		From:   policy.AddressOf(req.From),
		Areas:  s.authorizer.currentAreas(),
		Topics: s.authorizer.topicsFor(perms, parsed.Kind),
	}
	v := newVerdict(perms, perms.Allows(&q), perms.Deciding(&q), req.Action+" "+req.Resource)
	if perms.LacksOnlyOwnership(&q) {
		v.Reason += "; " + foreignQueueHint
	}
	return v, nil
}

// newVerdict describes a decision. rule is nil if none matches.
func newVerdict(perms *accesstable.Rights, allowed bool, rule *policy.Rule, action string) *api.Verdict {
	v := &api.Verdict{Allowed: allowed}
	if rule != nil {
		v.Rule = rule.Text
		v.Role = rule.Role
		v.Group = perms.GroupGiving(rule.Role)
	}
	v.Reason = explainVerdict(v, perms.Name, action)
	return v
}

// explainVerdict returns a sentence with the decision, the deciding rule and that rule's origin.
func explainVerdict(v *api.Verdict, user, action string) string {
	if !v.Allowed {
		action = "not " + action
	}
	text := user + " may " + action + ": "

	switch {
	case v.Rule == "" && v.Allowed:
		return text + "no rule denies it"
	case v.Rule == "":
		return text + "no rule allows it"
	case v.Role == "":
		return text + v.Rule + " (rule of the token)"
	case v.Group == "":
		return text + v.Rule + " (role " + v.Role + ")"
	}
	return text + v.Rule + " (role " + v.Role + " of group " + v.Group + ")"
}

// quoteResource quotes a name that contains whitespace, so that the rule parser reads it as one word.
func quoteResource(r string) string {
	if strings.ContainsAny(r, " \t") && !strings.Contains(r, `"`) {
		kind, names, _ := strings.Cut(r, "/")
		return kind + `/"` + names + `"`
	}
	return r
}

func (s *Service) enable(ctx context.Context, req *api.EnableRequest) (*api.Self, error) {
	d, err := s.store.linearizableDirectory(ctx)
	if err != nil {
		return nil, err
	}

	var steps []func(context.Context) error
	if !d.Enabled {
		root, exists := d.User(accesstable.Root)
		if !exists && req.Password == "" {
			return nil, errs.Invalid("password", "", "a password for user root, who has all permissions")
		}
		change := &api.SetUserRequest{User: accesstable.Root}
		if !exists || req.Password != "" {
			change.Password = &req.Password
		}
		if !exists || !slices.Contains(root.Roles(), accesstable.Root) {
			change.Roles = &[]string{accesstable.Root}
		}
		if change.Password != nil || change.Roles != nil {
			steps = append(steps, s.userStep(change))
		}
	}
	steps = append(steps, func(ctx context.Context) error {
		secret, err := s.NewSessionKey()
		if err != nil {
			return err
		}
		return s.store.submitWithOutcome(ctx, accesstable.KindEnable, &accesstable.Enable{Secret: secret})
	})

	// A retry has fewer steps, so it could not read the first result. It changes nothing anyway.
	if err := replica.Atomically(replica.Continued(ctx), s.store.replica(), steps...); err != nil {
		return nil, err
	}
	s.onEnabled() // other nodes do this in Run, within half a second
	return s.self(ctx, nil)
}

func (s *Service) disable(ctx context.Context, _ *operation.Empty) (*api.Self, error) {
	if s.store.directory().Stays || s.isSecure() {
		return nil, errs.New(errs.Conflict, "authentication cannot be disabled in a secure cluster: that would open every listener to everyone")
	}
	if err := s.store.submitWithOutcome(ctx, accesstable.KindDisable, &accesstable.Disable{}); err != nil {
		return nil, err
	}
	return s.self(ctx, nil)
}

// withoutGuard removes the auth guard from ctx. It is for commands that need no permission.
func withoutGuard(ctx context.Context) context.Context {
	p := auth.FromContext(ctx)
	if p.Guard == nil {
		return ctx
	}
	p.Guard = nil
	return auth.NewContext(ctx, p)
}

func toAPIUser(u *accesstable.User) *api.User {
	return &api.User{
		Name: u.Name, Roles: append([]string{}, u.Roles...),
		Password: len(u.Hash) > 0 && !u.NoPassword, Disabled: u.Disabled, Description: u.Description,
		Given: u.Given, Networks: u.Networks,
	}
}

func (s *Service) listUsers(ctx context.Context, _ *operation.Empty) (*api.UserList, error) {
	d, err := s.store.linearizableDirectory(ctx)
	if err != nil {
		return nil, err
	}
	out := &api.UserList{Users: []api.User{}}
	visible := auth.SightOf(ctx, "auth", "users")
	for _, name := range d.UserNames() {
		u, _ := d.User(name)
		if visible.Shows(name) {
			out.Users = append(out.Users, *toAPIUser(u.WithRoles()))
		}
	}
	return out, nil
}

func (s *Service) setUser(ctx context.Context, req *api.SetUserRequest) (*api.User, error) {
	u, err := s.writeUser(ctx, req)
	if err != nil {
		return nil, err
	}
	return toAPIUser(u), nil
}

// userStep returns writeUser as a step for replica.Atomically.
func (s *Service) userStep(req *api.SetUserRequest) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := s.writeUser(ctx, req)
		return err
	}
}

func (s *Service) writeUser(ctx context.Context, req *api.SetUserRequest) (*accesstable.User, error) {
	p := accesstable.UserSettings{Name: req.User}
	if req.New {
		p.Changes |= accesstable.MustBeNew
	}
	if req.Password != nil {
		p.Changes |= accesstable.SetPassword
		if err := s.checkPasswordExpanded(ctx, req.User, *req.Password); err != nil {
			return nil, err
		}
		if *req.Password != "" {
			hash, err := s.passwords.Hash(ctx, *req.Password)
			if err != nil {
				return nil, err
			}
			p.Hash = hash
		}
	}

	p.Changes |= setIfGiven(&p.Roles, req.Roles, accesstable.SetRoles)
	p.Changes |= setIfGiven(&p.Disabled, req.Disabled, accesstable.SetDisabled)
	p.Changes |= setIfGiven(&p.Description, req.Description, accesstable.SetDescription)
	p.Changes |= setIfGiven(&p.Networks, req.Networks, accesstable.SetNetworks)

	to := replica.Conditional(s.store.replica(), false, req.IfRoles, state.RowByName(accesstable.Users, "user", req.User))
	u, _, err := replica.SubmitFor[accesstable.User](ctx, to, accesstable.KindUserSet, &p)
	if err != nil {
		return nil, err
	}
	return &u, nil
}

func (s *Service) checkPasswordExpanded(ctx context.Context, user, password string) error {
	d, err := s.store.linearizableDirectory(ctx)
	if err != nil {
		return err
	}
	return s.passwords.CheckExpanded(ctx, password, d.PasswordHash(user))
}

// setIfGiven copies an optional value of a request to field and returns flag. Without a value, it returns 0.
func setIfGiven[T any](field, value *T, flag uint64) uint64 {
	if value == nil {
		return 0
	}
	*field = *value
	return flag
}

func (s *Service) deleteUser(ctx context.Context, req *api.UserRequest) (*operation.Empty, error) {
	return &operation.Empty{}, s.store.submitWithOutcome(ctx, accesstable.KindUserDelete, &accesstable.Name{Name: req.User})
}

func (s *Service) listRoles(ctx context.Context, _ *operation.Empty) (*api.RoleList, error) {
	d, err := s.store.linearizableDirectory(ctx)
	if err != nil {
		return nil, err
	}

	out := &api.RoleList{Roles: []api.Role{}}
	visible := auth.SightOf(ctx, "auth", "roles")
	for name, rules := range accesstable.BuiltInRoles() {
		if visible.Shows(name) {
			out.Roles = append(out.Roles, api.Role{Name: name, Rules: rules, BuiltIn: true})
		}
	}

	areas := s.knownAreas(ctx)
	for _, name := range d.RoleNames() {
		if _, builtIn := accesstable.BuiltInRoles()[name]; builtIn || !visible.Shows(name) {
			continue // etcd clients create a role root, which duplicates the built-in one
		}
		r, _ := d.Role(name)
		role := toAPIRole(&r)
		rules, _ := policy.ParseAll("rules", r.Rules) // validated when they were stored
		role.Warnings = warningsOfRole(name, rules, areas)
		out.Roles = append(out.Roles, *role)
	}

	slices.SortFunc(out.Roles, func(a, b api.Role) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

func toAPIRole(r *accesstable.Role) *api.Role {
	granted := r.PermissionRules()
	return &api.Role{Name: r.Name, Rules: slices.Concat([]string{}, r.Rules, granted), EtcdRules: len(granted), Description: r.Description}
}

func (s *Service) setRole(ctx context.Context, req *api.SetRoleRequest) (*api.Role, error) {
	rules, err := policy.ParseAll("rules", req.Rules)
	if err != nil {
		return nil, err
	}
	if err := s.checkDenyRules(ctx, req.Role, rules); err != nil {
		return nil, err
	}
	if err := s.store.checkRuleVersion(ctx, rules); err != nil {
		return nil, err
	}

	texts := make([]string, len(rules))
	for i := range rules {
		texts[i] = rules[i].Text
	}

	ifRules := req.IfRules
	if old, ok := s.store.directory().Role(req.Role); ok && ifRules != nil { // a response ends with etcd's permissions, which stay
		ifRules = new((*ifRules)[:max(0, len(*ifRules)-len(old.PermissionRules()))])
	}
	to := replica.Conditional(s.store.replica(), req.New, ifRules, state.RowByName(accesstable.Roles, "role", req.Role))
	role, _, err := replica.SubmitFor[accesstable.Role](ctx, to, accesstable.KindRoleSet, &accesstable.RoleRules{
		Name: req.Role, Rules: texts, Description: req.Description,
	})
	if err != nil {
		return nil, err
	}
	out := toAPIRole(&role)
	out.Warnings = warningsOfRole(req.Role, rules, s.knownAreas(ctx))
	if role.Grant.User != "" {
		out.Warnings = append(out.Warnings, "this role holds a RabbitMQ permission: the management API and exports keep showing "+
			"its patterns, and setting those again replaces these rules; keep your own rules in another role")
	}
	return out, nil
}

func (s *Service) deleteRole(ctx context.Context, req *api.RoleRequest) (*operation.Empty, error) {
	return &operation.Empty{}, s.store.submitWithOutcome(ctx, accesstable.KindRoleDelete, &accesstable.Name{Name: req.Role})
}
