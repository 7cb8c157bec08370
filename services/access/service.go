// Package access is who people and programs are and what they may do: users, roles with rules,
// tokens and log-ins, for every door.
//
// It owns the checks of its operations and the judging of requests; what is stored stands in
// accesstable, the language of rules in policy, and what callers show in credentials. Service is the
// auth.Policy of the program and judges from this node's own copy, so that it works without a
// majority. It is safe for concurrent use. The composition imports it.
package access

import (
	"context"
	"crypto/rand"
	"log/slog"
	"sync/atomic"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Config is the section [auth].
type Config struct {
	Required      bool          `koanf:"required" doc:"While authentication is disabled, serve only clients on this machine. This allows a LocalSwitch to listen on non-loopback addresses."`
	SessionTTL    time.Duration `koanf:"session_ttl" doc:"Lifetime of a login session."`
	LoginsWaiting int           `koanf:"logins_waiting" doc:"Maximum number of queued logins. Passwords are checked one at a time, because each check takes 75 ms of CPU time."`
	MaxPolicyAge  time.Duration `koanf:"max_policy_age" doc:"How long a node without a leader keeps authorising discovery, ID and messaging requests with its last known users and roles. 0 means no limit."`

	TokenTTL       time.Duration `koanf:"token_ttl" doc:"Lifetime of an access token issued for a service account key. Other applications accept the token without contacting a server."`
	RefreshTTL     time.Duration `koanf:"refresh_ttl" doc:"Lifetime of a refresh token, with which an application obtains new access tokens without sending its key again."`
	ProofWindow    time.Duration `koanf:"proof_window" doc:"Maximum difference between the time in a key proof and the server's clock."`
	SigningKeyLife time.Duration `koanf:"signing_key_life" doc:"Interval at which the signing key for access tokens is rotated."`

	SelfRegistration bool     `koanf:"self_registration" doc:"Allow applications without credentials to create their own service account."`
	RegisteredRoles  []string `koanf:"registered_roles" doc:"Roles given to self-registered service accounts. Without any, such an account has no permissions until it is granted a role."`
}

// DefaultConfig gives the values that are used where nothing is set.
func DefaultConfig() Config {
	return Config{
		SessionTTL: 12 * time.Hour, LoginsWaiting: 32, MaxPolicyAge: time.Hour, RegisteredRoles: []string{},
		TokenTTL: 2 * time.Hour, RefreshTTL: 30 * 24 * time.Hour, ProofWindow: 10 * time.Minute, SigningKeyLife: 90 * 24 * time.Hour,
	}
}

// Validate gives every mistake, each with the path of the field relative to the section.
func (c Config) Validate() []error {
	var bad errs.Limits
	bad.Time("session_ttl", c.SessionTTL, time.Minute, 365*24*time.Hour)
	bad.Number("logins_waiting", int64(c.LoginsWaiting), 1, 10_000, "")
	bad.Time("max_policy_age", c.MaxPolicyAge, 0, 365*24*time.Hour)
	bad.Time("token_ttl", c.TokenTTL, time.Minute, accesstable.LongestToken)
	bad.Time("refresh_ttl", c.RefreshTTL, c.TokenTTL, 365*24*time.Hour)
	bad.Time("proof_window", c.ProofWindow, time.Second, time.Hour)
	bad.Time("signing_key_life", c.SigningKeyLife, 2*keyAnnounced, 10*365*24*time.Hour)
	bad.Want(c.SelfRegistration || len(c.RegisteredRoles) == 0, "registered_roles", c.RegisteredRoles, "no roles unless auth.self_registration is enabled")
	return bad
}

// Register declares the tables and commands.
func Register(reg *state.Registry) { accesstable.Register(reg) }

// AreasReshaped is called by the appliers of areas when one was made, moved or deleted, which may
// change rights: writes under way are judged again.
func AreasReshaped(tx *state.Tx) error { return accesstable.RaiseRevision(tx) }

// Service is identities on one node.
type Service struct {
	cfg       Config
	clock     clock.Clock
	log       *slog.Logger
	replica   atomic.Pointer[replica.Replica] // nil before Attach: nobody is served yet
	passwords *credentials.Passwords
	proofs    credentials.Proofs
	basic     basicLogins
	followers followers
	enabled   func()
	noted     notedPointer
	insists   atomic.Bool // see Insist

	seal   Sealer                    // nil: there is no cluster key, so nothing can be kept sealed
	areas  func() Areas              // nil: rules count for the areas alone that they name
	people People                    // nil: nobody logs in elsewhere
	hosts  Hosts                     // nil: the service is off
	owners []ownerOf                 // few, and asked for each request: a map would cost more
	heard  atomic.Int64              // when a leader was known last, in Unix nanoseconds
	watch  func(ctx context.Context) // looks for a recovery in the data folder, nil for none

	admittedUnchecked atomic.Bool // see admitUnchecked

	ownersOn     atomic.Bool // see hasOwners
	ownerChanges ownerChanges

	opened        atomic.Pointer[openedKey]
	ownSessionKey []byte // see SessionKey
	isSecure      func() bool

	doorNames map[string]func(auth.Resource) auth.Resource
}

// Sealer keeps secrets with the cluster key. That of the program is a seal.Keyring.
type Sealer interface {
	Seal(purpose string, plain []byte) ([]byte, error)
	Open(purpose string, sealed []byte) ([]byte, error)
	IsNewest(sealed []byte) bool
}

// Areas is the tree of areas as this node has it.
type Areas = policy.Areas

// New makes the service. The doors get it as their authorizer before there is a replica.
func New(cfg Config, c clock.Clock, log *slog.Logger) *Service {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	return &Service{ownSessionKey: newSecret(), isSecure: func() bool { return false }, cfg: cfg, clock: c, log: log, passwords: credentials.NewPasswords(cfg.LoginsWaiting), enabled: func() {}}
}

// UseKeys gives the service the cluster keys. Like all Use functions it is called before Run.
func (s *Service) UseKeys(keys Sealer) { s.seal = keys }

// UseAreas has rules that name an area count for those below it too. present must be cheap.
func (s *Service) UseAreas(present func() Areas) { s.areas = present }

// UseOwner has what is known by a number judged by what it belongs to, such as a run by its job,
// whatever area its caller names. owner answers false for a number that this node doesn't know.
func (s *Service) UseOwner(service, kind string, owner func(name string) (auth.Resource, bool)) {
	s.owners = append(s.owners, ownerOf{service, kind, owner})
}

type ownerOf struct {
	service, kind string
	find          func(name string) (auth.Resource, bool)
}

// Hosts decides for callers that authenticated with a host key. They are not users and have no roles.
type Hosts interface {
	IsHost(p auth.Principal) bool
	AllowHost(p auth.Principal, a auth.Action, r auth.Resource) error
}

// HasUser reports whether this node knows a user.
func (s *Service) HasUser(name string) bool {
	_, ok := s.directory().User(name)
	return ok
}

// UseHosts sets who decides for hosts.
func (s *Service) UseHosts(h Hosts) { s.hosts = h }

func (s *Service) isHost(p *auth.Principal) bool {
	return p.Shown.By != "" && s.hosts != nil && s.hosts.IsHost(*p)
}

// UsePeople lets people log in at a provider elsewhere.
func (s *Service) UsePeople(p People) { s.people = p }

// OnEnabled has f called when identities were switched on: connections from before don't know who is
// at their other end. Called before Attach.
func (s *Service) OnEnabled(f func()) { s.enabled = f }

// Attach gives the service its state.
func (s *Service) Attach(r replica.Replica) {
	s.heard.Store(s.clock.Now().UnixNano())
	s.replica.Store(&r)
}

// Passwords hashes passwords one at a time; the etcd door shares it.
func (s *Service) Passwords() *credentials.Passwords { return s.passwords }

// directory gives users, roles and tokens as this node has them, nil before Attach.
func (s *Service) directory() *accesstable.Directory {
	r := s.replica.Load()
	if r == nil {
		return nil
	}
	return (*r).Current(accesstable.IndexName).(*accesstable.Directory)
}

// newest gives them after every change that ended before the call.
func (s *Service) newest(ctx context.Context) (*accesstable.Directory, error) {
	r := s.replica.Load()
	if r == nil {
		return nil, errs.New(errs.Unavailable, "the node is starting")
	}
	view, _, err := (*r).View(ctx, replica.Linearizable)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	return view.Frozen(accesstable.IndexName).(*accesstable.Directory), nil
}

// Operations are what the service can do.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{
		api.GetSelf.Do(s.self), api.LogIn.Do(s.LogIn), api.ChangePassword.Do(s.changePassword), api.Can.Do(s.can),
		api.LogOut.Do(s.logOut), api.ListSessions.Do(s.listSessions), api.EndSession.Do(s.endSession), api.EndSessions.Do(s.endSessions),
		api.Enable.Do(s.enable), api.Disable.Do(s.disable),
		api.ListUsers.Do(s.listUsers), api.SetUser.Do(s.setUser), api.DeleteUser.Do(s.deleteUser),
		api.ListGroups.Do(s.listGroups), api.SetGroup.Do(s.setGroup), api.DeleteGroup.Do(s.deleteGroup),
		api.ListRoles.Do(s.listRoles), api.SetRole.Do(s.setRole), api.DeleteRole.Do(s.deleteRole),
		api.ListTokens.Do(s.listTokens), api.CreateToken.Do(s.createToken), api.DeleteToken.Do(s.deleteToken),
		api.ListAccounts.Do(s.listAccounts), api.SetAccount.Do(s.setAccount), api.DeleteAccount.Do(s.deleteAccount), api.RegisterAccount.Do(s.registerAccount),
		api.CreateKey.Do(s.createKey), api.DeleteKey.Do(s.deleteKey),
		api.GetAccessToken.Do(s.getAccessToken), api.GetPublicKeys.Do(s.getPublicKeys), api.RotateSigningKey.Do(s.rotateSigningKey),
		api.BeginOIDC.Do(s.beginOIDC), api.FinishOIDC.Do(s.finishOIDC), api.BeginDevice.Do(s.beginDevice), api.FinishDevice.Do(s.finishDevice),
	}
}

func newSecret() []byte {
	secret := make([]byte, sessionKeyBytes)
	_, _ = rand.Read(secret) // never fails (crypto/rand)
	return secret
}
