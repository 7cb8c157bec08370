package etcd

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/warehouse/etcd/internal/table"
)

// changeAuth proposes a change of users or roles, which requires root, and returns the response header.
func (s *Door) changeAuth(ctx context.Context, kind command.Kind, payload record.Fields) (*pb.ResponseHeader, error) {
	if err := s.proposeAsRoot(ctx, "auth", kind, payload); err != nil {
		return nil, err
	}
	return s.currentHeader(ctx)
}

// proposeAsRoot checks that the caller is root, proposes a command, and converts its outcome to an etcd
// error. resource is the name passed to the authorizer.
func (s *Door) proposeAsRoot(ctx context.Context, resource string, kind command.Kind, payload record.Fields) error {
	var out table.Outcome
	acc, err := s.requireRoot(ctx, resource)
	for retry := true; retry; retry = s.retryIfAuthChanged(ctx, &acc, &err) {
		if err == nil {
			err = acc.requireRoot()
		}
		if err == nil {
			out, err = s.propose(withAuthGuard(ctx, &acc), kind, payload)
		}
	}
	if err != nil {
		return grpcError(ctx, err)
	}
	return outcomeErrors[min(int(out), len(outcomeErrors)-1)]
}

// AuthEnable implements etcd's Auth. The user root must exist and have the role root.
func (s *Door) AuthEnable(ctx context.Context, _ *pb.AuthEnableRequest) (*pb.AuthEnableResponse, error) {
	secret, err := s.deps.NewSessionKey()
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	h, err := s.changeAuth(ctx, accesstable.KindEnable, &accesstable.Enable{Secret: secret})
	return &pb.AuthEnableResponse{Header: h}, err
}

// AuthDisable implements etcd's Auth.
func (s *Door) AuthDisable(ctx context.Context, _ *pb.AuthDisableRequest) (*pb.AuthDisableResponse, error) {
	h, err := s.changeAuth(ctx, accesstable.KindDisable, &accesstable.Disable{})
	return &pb.AuthDisableResponse{Header: h}, err
}

// AuthStatus implements etcd's Auth.
func (s *Door) AuthStatus(ctx context.Context, _ *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	if _, err := s.requireRoot(ctx, "auth"); err != nil {
		return nil, err
	}
	users, err := s.linearizableAuth(ctx)
	if err != nil {
		return nil, err
	}
	h, err := s.currentHeader(ctx)
	return &pb.AuthStatusResponse{Header: h, Enabled: users.Enabled, AuthRevision: users.Revision}, err
}

// Authenticate implements etcd's Auth. It also accepts a service account's key and secret as name and password.
func (s *Door) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	users, err := s.linearizableAuth(ctx)
	if err != nil {
		return nil, err
	}
	if !users.Enabled {
		return nil, rpctypes.ErrGRPCAuthNotEnabled
	}

	session := credentials.Session{User: r.Name, Revision: users.Revision}
	if _, isUser := users.User(r.Name); !isUser && s.deps.CheckKey != nil && strings.HasPrefix(r.Name, credentials.KeyPrefix) {
		session.By = credentials.ByKey + "/" + r.Name
		session.User, err = s.deps.CheckKey(ctx, r.Name, r.Password, clientAddress(ctx))
	} else {
		err = s.checkPassword(ctx, users, r)
	}
	if errs.Has(err, errs.Unauthenticated) {
		return nil, rpctypes.ErrGRPCAuthFailed
	}
	if err != nil {
		return nil, grpcError(ctx, err)
	}

	h, err := s.currentHeader(ctx)
	if err != nil {
		return nil, err
	}
	session.Until = s.clock.Now().Add(s.cfg.AuthTokenTTL)
	return &pb.AuthenticateResponse{Header: h, Token: session.Seal(s.deps.SessionKey(users), credentials.ForDoors)}, nil
}

// checkPassword verifies a login, and logs and audits a failure. An unknown user takes as long as a wrong
// password, and repeated failures are throttled.
func (s *Door) checkPassword(ctx context.Context, users *accesstable.Directory, r *pb.AuthenticateRequest) error {
	addr := clientAddress(ctx)
	_, err := s.deps.Passwords.LogIn(ctx, users.Attempt(r.Name, r.Password, addr), s.clock.Now())
	if err == nil {
		return nil
	}

	name := ""
	if _, exists := users.User(r.Name); exists {
		name = r.Name // an unknown name is not logged: it may be a misplaced password
	}
	s.log.Info("etcd: authentication failed", "user", name, "from", addr, "error", err)
	if errs.Has(err, errs.Unauthenticated) && s.deps.Witness != nil {
		caller := *principalOf(ctx)
		caller.Addr = addr // the JSON gateway has a connection of its own
		s.deps.Witness.Note(caller, auth.Demand{
			Action:   "log-in",
			Resource: auth.Resource{Service: "auth", Kind: "users", Name: name},
		}, err)
	}
	return err
}

// passwordHash returns the hash to store for a user: the bcrypt hash of password or, without a password, the hash
// that the client sent in base64.
func (s *Door) passwordHash(ctx context.Context, user, password, hash string) ([]byte, error) {
	if hash != "" && password == "" {
		b, err := base64.StdEncoding.DecodeString(hash)
		if err != nil {
			return nil, rpctypes.ErrGRPCAuthFailed
		}
		return b, grpcError(ctx, credentials.CheckHash(b))
	}

	if err := s.deps.Passwords.CheckExpanded(ctx, password, s.localAuth().PasswordHash(user)); err != nil {
		return nil, grpcError(ctx, err)
	}

	b, err := s.deps.Passwords.HashBcrypt(ctx, password, s.cfg.BcryptCost)
	if errors.Is(err, bcrypt.ErrPasswordTooLong) {
		return nil, status.Error(codes.Unknown, err.Error())
	}
	return b, grpcError(ctx, err)
}

// UserAdd implements etcd's Auth.
func (s *Door) UserAdd(ctx context.Context, r *pb.AuthUserAddRequest) (*pb.AuthUserAddResponse, error) {
	if _, err := s.requireRoot(ctx, "auth"); err != nil {
		return nil, err // checked early, so that only root can cause hashing
	}
	if r.Name == "" {
		return nil, rpctypes.ErrGRPCUserEmpty
	}

	u := accesstable.User{Name: r.Name, NoPassword: r.Options.GetNoPassword()}
	if !u.NoPassword {
		var err error
		if u.Hash, err = s.passwordHash(ctx, r.Name, r.Password, r.HashedPassword); err != nil {
			return nil, err
		}
	}
	h, err := s.changeAuth(ctx, accesstable.KindUserAdd, &u)
	return &pb.AuthUserAddResponse{Header: h}, err
}

// UserDelete implements etcd's Auth.
func (s *Door) UserDelete(ctx context.Context, r *pb.AuthUserDeleteRequest) (*pb.AuthUserDeleteResponse, error) {
	h, err := s.changeAuth(ctx, accesstable.KindUserDelete, &accesstable.Name{Name: r.Name})
	return &pb.AuthUserDeleteResponse{Header: h}, err
}

// UserChangePassword implements etcd's Auth. It invalidates the user's tokens. An empty password disables
// password login until the next change.
func (s *Door) UserChangePassword(ctx context.Context, r *pb.AuthUserChangePasswordRequest) (*pb.AuthUserChangePasswordResponse, error) {
	if _, err := s.requireRoot(ctx, "auth"); err != nil {
		return nil, err
	}

	var hash []byte
	if r.Password != "" || r.HashedPassword != "" {
		var err error
		if hash, err = s.passwordHash(ctx, r.Name, r.Password, r.HashedPassword); err != nil {
			return nil, err
		}
	}
	h, err := s.changeAuth(ctx, accesstable.KindUserPassword, &accesstable.User{Name: r.Name, Hash: hash})
	return &pb.AuthUserChangePasswordResponse{Header: h}, err
}

// UserGrantRole implements etcd's Auth.
func (s *Door) UserGrantRole(ctx context.Context, r *pb.AuthUserGrantRoleRequest) (*pb.AuthUserGrantRoleResponse, error) {
	h, err := s.changeAuth(ctx, accesstable.KindUserGrant, &accesstable.Grant{User: r.User, Role: r.Role})
	return &pb.AuthUserGrantRoleResponse{Header: h}, err
}

// UserRevokeRole implements etcd's Auth.
func (s *Door) UserRevokeRole(ctx context.Context, r *pb.AuthUserRevokeRoleRequest) (*pb.AuthUserRevokeRoleResponse, error) {
	h, err := s.changeAuth(ctx, accesstable.KindUserRevoke, &accesstable.Grant{User: r.Name, Role: r.Role})
	return &pb.AuthUserRevokeRoleResponse{Header: h}, err
}

// readAuth returns the users and roles, and a response header. It requires root, unless isOwn reports
// that the request is about the caller's own user or roles.
func (s *Door) readAuth(ctx context.Context, isOwn func(acc access) bool) (*accesstable.Directory, *pb.ResponseHeader, error) {
	users, err := s.linearizableAuth(ctx)
	if err != nil {
		return nil, nil, err
	}
	acc, err := s.identify(ctx, users)
	if err != nil {
		return nil, nil, err
	}
	if acc.permissions == nil || !isOwn(acc) {
		acc.listener, acc.ctx = s, ctx
		if err := acc.requireRoot(); err != nil {
			return nil, nil, err
		}
		s.auditRead(acc, auth.Resource{Service: "auth", Kind: "users"})
	}
	h, err := s.currentHeader(ctx)
	return users, h, err
}

// auditRead records a sensitive read by an authenticated user in the audit log.
func (s *Door) auditRead(acc access, resource auth.Resource) {
	if s.deps.Witness == nil || acc.user == "" {
		return
	}
	p := *principalOf(acc.ctx)
	p.Name = acc.user
	s.deps.Witness.Note(p, auth.Demand{Action: auth.Read, Resource: resource}, nil)
}

// UserGet implements etcd's Auth.
func (s *Door) UserGet(ctx context.Context, r *pb.AuthUserGetRequest) (*pb.AuthUserGetResponse, error) {
	users, h, err := s.readAuth(ctx, func(acc access) bool { return acc.user == r.Name })
	if err != nil {
		return nil, err
	}
	u, ok := users.User(r.Name)
	if !ok {
		return nil, rpctypes.ErrGRPCUserNotFound
	}
	return &pb.AuthUserGetResponse{Header: h, Roles: u.Roles()}, nil
}

// UserList implements etcd's Auth.
func (s *Door) UserList(ctx context.Context, _ *pb.AuthUserListRequest) (*pb.AuthUserListResponse, error) {
	users, h, err := s.readAuth(ctx, func(access) bool { return false })
	if err != nil {
		return nil, err
	}
	return &pb.AuthUserListResponse{Header: h, Users: users.UserNames()}, nil
}

// RoleAdd implements etcd's Auth.
func (s *Door) RoleAdd(ctx context.Context, r *pb.AuthRoleAddRequest) (*pb.AuthRoleAddResponse, error) {
	if _, err := s.requireRoot(ctx, "auth"); err != nil {
		return nil, err
	}
	if r.Name == "" {
		return nil, rpctypes.ErrGRPCRoleEmpty
	}
	h, err := s.changeAuth(ctx, accesstable.KindRoleAdd, &accesstable.Name{Name: r.Name})
	return &pb.AuthRoleAddResponse{Header: h}, err
}

// RoleDelete implements etcd's Auth.
func (s *Door) RoleDelete(ctx context.Context, r *pb.AuthRoleDeleteRequest) (*pb.AuthRoleDeleteResponse, error) {
	h, err := s.changeAuth(ctx, accesstable.KindRoleDelete, &accesstable.Name{Name: r.Role})
	return &pb.AuthRoleDeleteResponse{Header: h}, err
}

// RoleGrantPermission implements etcd's Auth.
func (s *Door) RoleGrantPermission(ctx context.Context, r *pb.AuthRoleGrantPermissionRequest) (*pb.AuthRoleGrantPermissionResponse, error) {
	if _, err := s.requireRoot(ctx, "auth"); err != nil {
		return nil, err
	}
	if r.Perm == nil {
		return nil, rpctypes.ErrGRPCPermissionNotGiven
	}

	openEnded := len(r.Perm.RangeEnd) == 1 && r.Perm.RangeEnd[0] == 0
	if len(r.Perm.Key) == 0 || (len(r.Perm.RangeEnd) > 0 && !openEnded && bytes.Compare(r.Perm.Key, r.Perm.RangeEnd) >= 0) {
		return nil, rpctypes.ErrGRPCInvalidAuthMgmt
	}
	if r.Perm.PermType < authpb.READ || r.Perm.PermType > authpb.READWRITE {
		return nil, rpctypes.ErrGRPCInvalidAuthMgmt
	}
	h, err := s.changeAuth(ctx, accesstable.KindPermissionGrant, &accesstable.Permit{Role: r.Name, Permission: accesstable.Permission{
		Right: byte(r.Perm.PermType), Key: r.Perm.Key, End: r.Perm.RangeEnd,
	}})
	return &pb.AuthRoleGrantPermissionResponse{Header: h}, err
}

// RoleRevokePermission implements etcd's Auth.
func (s *Door) RoleRevokePermission(
	ctx context.Context, r *pb.AuthRoleRevokePermissionRequest,
) (*pb.AuthRoleRevokePermissionResponse, error) {
	h, err := s.changeAuth(ctx, accesstable.KindPermissionRevoke, &accesstable.Permit{
		Role:       r.Role,
		Permission: accesstable.Permission{Key: r.Key, End: r.RangeEnd},
	})
	return &pb.AuthRoleRevokePermissionResponse{Header: h}, err
}

// RoleGet implements etcd's Auth. The root role has permission on all keys. Built-in roles are hidden
// until authentication is enabled, because etcd tools expect to have to add the root role.
func (s *Door) RoleGet(ctx context.Context, r *pb.AuthRoleGetRequest) (*pb.AuthRoleGetResponse, error) {
	users, h, err := s.readAuth(ctx, func(acc access) bool { return slices.Contains(acc.permissions.AllRoles(), r.Role) })
	if err != nil {
		return nil, err
	}
	role, ok := users.Role(r.Role)
	if !ok && (!users.Enabled || accesstable.BuiltInRoles()[r.Role] == nil) {
		return nil, rpctypes.ErrGRPCRoleNotFound
	}

	out := &pb.AuthRoleGetResponse{Header: h}
	if r.Role == accesstable.Root {
		out.Perm = []*authpb.Permission{{PermType: authpb.READWRITE, Key: []byte{}, RangeEnd: []byte{0}}}
		return out, nil
	}
	out.Perm = permissionsToProto(&role)
	return out, nil
}

func permissionsToProto(r *accesstable.Role) (out []*authpb.Permission) {
	for _, p := range r.Permissions {
		out = append(out, &authpb.Permission{PermType: authpb.Permission_Type(p.Right), Key: p.Key, RangeEnd: p.End})
	}
	return out
}

// RoleList implements etcd's Auth.
func (s *Door) RoleList(ctx context.Context, _ *pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error) {
	users, h, err := s.readAuth(ctx, func(access) bool { return false })
	if err != nil {
		return nil, err
	}

	names := users.RoleNames()
	if i, found := slices.BinarySearch(names, accesstable.Root); users.Enabled && !found {
		names = slices.Insert(names, i, accesstable.Root)
	}
	return &pb.AuthRoleListResponse{Header: h, Roles: names}, nil
}
