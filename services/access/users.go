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
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
)

func (s *Service) self(ctx context.Context, _ *operation.Empty) (*api.Self, error) {
	d := s.directory()
	out := &api.Self{Enabled: d.Enabled}
	if s.people != nil {
		out.OIDC = s.people.Name()
	}
	p := auth.FromContext(ctx)
	if r, err := s.rightsOf(d, &p); d.Enabled && err == nil {
		out.User, out.Roles, out.Groups, out.Token = r.Name, r.AllRoles(), r.GroupNames(), p.Shown.Token
		out.Changes = allowedKinds(r, &p, auth.Write, auth.Delete, auth.Admin)
		out.Reads = allowedKinds(r, &p, auth.Read)
	} else if !d.Enabled {
		out.Changes, out.Reads = policy.Kinds(), policy.Kinds()
	}
	return out, nil
}

// allowedKinds gives the kinds of things to at least one of which the caller may do one of the actions.
func allowedKinds(r *accesstable.Rights, p *auth.Principal, actions ...auth.Action) []string {
	out := []string{}
	for _, kind := range append(policy.Kinds(), "system") {
		may := func(a auth.Action) bool {
			q := accesstable.Question{Action: a, Kind: kind, Names: policy.PrefixSpan(""), Door: p.Door, From: policy.AddressOf(p.Addr)}
			return len(r.Within(&q)) > 0
		}
		if !slices.Contains(out, kind) && slices.ContainsFunc(actions, may) {
			out = append(out, kind)
		}
	}
	return out
}

// LogIn gives a session for a password.
func (s *Service) LogIn(ctx context.Context, r *api.LogInRequest) (*api.Session, error) {
	if d := s.directory(); !d.Enabled {
		return nil, errs.New(errs.FailedPrecond, "authentication is disabled: all requests are allowed and no login is needed")
	}

	addr := auth.FromContext(ctx).Addr
	if token := strings.TrimSpace(r.Token); token != "" {
		p, err := s.Identify(ctx, "Bearer "+token, addr)
		if err != nil {
			return nil, err
		}
		return &api.Session{Token: token, Until: s.clock.Now().Add(s.cfg.SessionTTL).Truncate(time.Second), User: p.Name}, nil
	}

	d, u, err := s.checkPassword(ctx, r.User, r.Password, addr)
	if err != nil {
		return nil, err
	}
	return s.newSession(ctx, d, u, "password"), nil
}

// renewHash keeps the password of a user in today's form; it fails in silence, and the next log-in
// tries again.
func (s *Service) renewHash(ctx context.Context, u *accesstable.Rights, password string) {
	hash, err := s.passwords.Hash(ctx, password)
	if err != nil {
		return
	}
	payload := record.Encode(&accesstable.NewHash{Name: u.Name, Old: u.Hash, New: hash})
	if _, err := replica.Submit(replica.AsNode(ctx, "auth"), *s.replica.Load(), accesstable.KindHashRenew, payload); err != nil {
		s.log.Debug("auth: cannot upgrade a password hash", "user", u.Name, "error", err)
	}
}

func (s *Service) changePassword(ctx context.Context, r *api.PasswordRequest) (*operation.Empty, error) {
	p := auth.FromContext(ctx)
	if _, err := s.rightsOf(s.directory(), &p); err != nil {
		return nil, err
	}
	if _, _, err := s.checkPassword(ctx, p.Name, r.Old, p.Addr); err != nil {
		return nil, err
	}
	_, err := s.setUser(ctx, &api.SetUserRequest{User: p.Name, Password: &r.New})
	return &operation.Empty{}, err
}

func (s *Service) can(ctx context.Context, r *api.CanRequest) (*api.Verdict, error) {
	asked, err := policy.Parse("resource", "allow "+r.Action+" "+quoteResource(r.Resource))
	if err != nil {
		return nil, err
	}
	d, err := s.newest(ctx)
	if err != nil {
		return nil, err
	}

	p := auth.FromContext(ctx)
	user := r.User
	if user == "" {
		user = p.Name
	}
	if !d.Enabled {
		return &api.Verdict{Allowed: true, Reason: "authentication is disabled: all requests are allowed"}, nil
	}
	rights, ok := d.Who(user, "", s.clock.Now())
	if !ok && user == auth.Anonymous {
		return &api.Verdict{Reason: "without credentials, only health checks and login work: no user named anonymous grants more"}, nil
	}
	if _, isAccount := d.User(accesstable.ServicePrefix + user); !ok && isAccount {
		return nil, errs.New(errs.NotFound, "user: user %q not found or disabled; the service account is named %s", user, accesstable.ServicePrefix+user)
	}
	if !ok {
		return nil, errs.New(errs.NotFound, "user: user %q not found or disabled", user)
	}

	q := accesstable.Question{Action: auth.Action(r.Action), Kind: asked.Kind, Names: asked.Names, Door: cmp.Or(r.Door, "http"), From: policy.AddressOf(r.From)}
	if s.areas != nil {
		q.Areas = s.areas()
	}
	v := &api.Verdict{Allowed: rights.Allows(&q)}
	if rule := rights.Deciding(&q); rule != nil {
		v.Rule, v.Role, v.Group = rule.Text, rule.Role, rights.GroupGiving(rule.Role)
	}
	v.Reason = explainVerdict(v, user, r.Action+" "+r.Resource)
	return v, nil
}

// explainVerdict says in a sentence whether a user may do something, and where the rule comes from.
func explainVerdict(v *api.Verdict, user, what string) string {
	if !v.Allowed {
		what = "not " + what
	}
	text := user + " may " + what + ": "

	switch {
	case v.Rule == "":
		return text + "no rule allows it"
	case v.Group == "":
		return text + v.Rule + " (role " + v.Role + ")"
	}
	return text + v.Rule + " (role " + v.Role + " of group " + v.Group + ")"
}

// quoteResource keeps the blanks of names in one word.
func quoteResource(r string) string {
	if strings.ContainsAny(r, " \t") && !strings.Contains(r, `"`) {
		kind, names, _ := strings.Cut(r, "/")
		return kind + `/"` + names + `"`
	}
	return r
}

func (s *Service) enable(ctx context.Context, r *api.EnableRequest) (*api.Self, error) {
	d, err := s.newest(ctx)
	if err != nil {
		return nil, err
	}

	var steps []func(context.Context) error
	if !d.Enabled {
		root, exists := d.User(accesstable.Root)
		if !exists && r.Password == "" {
			return nil, errs.Invalid("password", "", "a password for user root, who has all permissions")
		}
		change := &api.SetUserRequest{User: accesstable.Root}
		if !exists || r.Password != "" {
			change.Password = &r.Password
		}
		if !exists || !slices.Contains(root.Roles, accesstable.Root) {
			change.Roles = &[]string{accesstable.Root}
		}
		if change.Password != nil || change.Roles != nil {
			steps = append(steps, s.userStep(change))
		}
	}
	steps = append(steps, func(ctx context.Context) error {
		return s.carryOut(ctx, accesstable.KindEnable, &accesstable.Enable{Secret: newSecret()})
	})

	// A retry has fewer steps, so it could not read the first result. It changes nothing anyway.
	if err := replica.Atomically(replica.Continued(ctx), *s.replica.Load(), steps...); err != nil {
		return nil, err
	}
	s.enabled() // at once here; other nodes see it within half a second
	return s.self(ctx, nil)
}

func (s *Service) disable(ctx context.Context, _ *operation.Empty) (*api.Self, error) {
	if s.directory().Stays || s.isSecure() {
		return nil, errs.New(errs.Conflict, "authentication cannot be disabled in a secure cluster: that would open every listener to everyone")
	}
	if err := s.carryOut(ctx, accesstable.KindDisable, &accesstable.Disable{}); err != nil {
		return nil, err
	}
	return s.self(ctx, nil)
}

// carryOut is for the commands that have an Outcome, as the etcd door needs it.
func (s *Service) carryOut(ctx context.Context, kind command.Kind, payload record.Fields) error {
	// The guard of one that changes the rules would not hold for the next command.
	res, err := replica.Submit(withoutGuard(ctx), *s.replica.Load(), kind, record.Encode(payload))
	if err != nil {
		return err
	}
	out, _, err := accesstable.DecodeResult(res.Data)
	if err != nil {
		return err
	}
	return out.Err()
}

// withoutGuard is for requests of several commands, the first of which changes what the guard is
// about.
func withoutGuard(ctx context.Context) context.Context {
	p := auth.FromContext(ctx)
	if p.Guard == nil {
		return ctx
	}
	p.Guard = nil
	return auth.NewContext(ctx, p)
}

func shownUser(u *accesstable.User) *api.User {
	return &api.User{
		Name: u.Name, Roles: append([]string{}, u.Roles...), Password: len(u.Hash) > 0 && !u.NoPassword, Disabled: u.Disabled, Description: u.Description,
		Given: u.Given, Networks: u.Networks,
	}
}

func (s *Service) listUsers(ctx context.Context, _ *operation.Empty) (*api.UserList, error) {
	d, err := s.newest(ctx)
	if err != nil {
		return nil, err
	}
	out, sight := &api.UserList{Users: []api.User{}}, auth.SightOf(ctx, "auth", "users")
	for _, name := range d.UserNames() {
		if u, _ := d.User(name); sight.Shows(name) {
			out.Users = append(out.Users, *shownUser(&u.User))
		}
	}
	return out, nil
}

func (s *Service) setUser(ctx context.Context, r *api.SetUserRequest) (*api.User, error) {
	u, err := s.writeUser(ctx, r)
	if err != nil {
		return nil, err
	}
	return shownUser(u), nil
}

// userStep returns writeUser as a step for replica.Atomically.
func (s *Service) userStep(r *api.SetUserRequest) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := s.writeUser(ctx, r)
		return err
	}
}

func (s *Service) writeUser(ctx context.Context, r *api.SetUserRequest) (*accesstable.User, error) {
	p := accesstable.UserSettings{Name: r.User}
	if r.New {
		p.Changes |= accesstable.MustBeNew
	}
	if r.Password != nil {
		p.Changes |= accesstable.SetPassword
		if *r.Password != "" {
			hash, err := s.passwords.Hash(ctx, *r.Password)
			if err != nil {
				return nil, err
			}
			p.Hash = hash
		}
	}
	if r.Roles != nil {
		p.Changes |= accesstable.SetRoles
		p.Roles = *r.Roles
	}
	if r.Disabled != nil {
		p.Changes |= accesstable.SetDisabled
		p.Disabled = *r.Disabled
	}
	if r.Description != nil {
		p.Changes |= accesstable.SetDescription
		p.Description = *r.Description
	}

	if r.Networks != nil {
		p.Changes |= accesstable.SetNetworks
		p.Networks = *r.Networks
	}

	u, _, err := replica.SubmitFor[accesstable.User](ctx, *s.replica.Load(), accesstable.KindUserSet, &p)
	if err != nil {
		return nil, err
	}
	return &u, nil
}

func (s *Service) deleteUser(ctx context.Context, r *api.UserRequest) (*operation.Empty, error) {
	return &operation.Empty{}, s.carryOut(ctx, accesstable.KindUserDelete, &accesstable.Name{Name: r.User})
}

func (s *Service) listRoles(ctx context.Context, _ *operation.Empty) (*api.RoleList, error) {
	d, err := s.newest(ctx)
	if err != nil {
		return nil, err
	}

	out, sight := &api.RoleList{Roles: []api.Role{}}, auth.SightOf(ctx, "auth", "roles")
	for name, rules := range accesstable.BuiltInRoles() {
		if sight.Shows(name) {
			out.Roles = append(out.Roles, api.Role{Name: name, Rules: rules, BuiltIn: true})
		}
	}

	for _, name := range d.RoleNames() {
		if _, builtIn := accesstable.BuiltInRoles()[name]; builtIn || !sight.Shows(name) {
			continue // etcd's clients make the role root, which changes nothing
		}
		r, _ := d.Role(name)
		out.Roles = append(out.Roles, *shownRole(&r))
	}

	slices.SortFunc(out.Roles, func(a, b api.Role) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

func shownRole(r *accesstable.Role) *api.Role {
	return &api.Role{Name: r.Name, Rules: slices.Concat([]string{}, r.Rules, r.PermissionRules()), Description: r.Description}
}

func (s *Service) setRole(ctx context.Context, r *api.SetRoleRequest) (*api.Role, error) {
	rules, err := policy.ParseAll("rules", r.Rules)
	if err != nil {
		return nil, err
	}
	texts := make([]string, len(rules))
	for i := range rules {
		texts[i] = rules[i].Text
	}
	role, _, err := replica.SubmitFor[accesstable.Role](ctx, *s.replica.Load(), accesstable.KindRoleSet, &accesstable.RoleRules{
		Name: r.Role, Rules: texts, Description: r.Description,
	})
	if err != nil {
		return nil, err
	}
	return shownRole(&role), nil
}

func (s *Service) deleteRole(ctx context.Context, r *api.RoleRequest) (*operation.Empty, error) {
	return &operation.Empty{}, s.carryOut(ctx, accesstable.KindRoleDelete, &accesstable.Name{Name: r.Role})
}
