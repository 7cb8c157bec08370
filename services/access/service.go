// Package access authenticates and authorizes the requests of all listeners, and manages users, roles,
// tokens and sessions.
//
// [Service] implements auth.Policy. It decides from this node's copy of the rules, so it works without a
// quorum. The stored state is in package accesstable, the rule language in policy, and password hashing
// and token formats in credentials.
//
// A request first passes the authenticator, which turns its credential into a principal. The authorizer then
// checks each permission, and whether that credential is still valid. A write carries [Service.Guard], so that it
// is not applied under newer rules. A long-lived request joins the streamSet, which [Service.Run] authorizes again.
package access

import (
	"cmp"
	"crypto/rand"
	"log/slog"
	"time"

	"golang.org/x/time/rate"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/access/policy"
	"nekoq/services/access/rabbitmq"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Config is the section [auth].
type Config struct {
	Required      bool          `koanf:"required" doc:"While authentication is disabled, serve only clients on this machine. This allows a LocalSwitch to listen on non-loopback addresses."`
	SessionTTL    time.Duration `koanf:"session_ttl" doc:"Lifetime of a login session."`
	LoginsWaiting int           `koanf:"logins_waiting" doc:"Maximum number of queued logins. Passwords are checked one at a time, because each check takes 75 ms of CPU time. In a full queue, the address and the user with the most logins give way."`
	MaxPolicyAge  time.Duration `koanf:"max_policy_age" doc:"How long a node without a leader keeps authorising discovery, ID and messaging requests with its last known users and roles. 0 means no limit."`

	TokenTTL       time.Duration `koanf:"token_ttl" doc:"Lifetime of an access token issued for a service account key. Other applications accept the token without contacting a server."`
	RefreshTTL     time.Duration `koanf:"refresh_ttl" doc:"Lifetime of a refresh token, with which an application obtains new access tokens without sending its key again."`
	ProofWindow    time.Duration `koanf:"proof_window" doc:"Maximum difference between the time in a key proof and the server's clock."`
	SigningKeyLife time.Duration `koanf:"signing_key_life" doc:"Interval at which the signing key for access tokens is rotated."`

	SelfRegistration bool     `koanf:"self_registration" doc:"Allow applications without credentials to create their own service account."`
	RegisteredRoles  []string `koanf:"registered_roles" doc:"Roles given to self-registered service accounts. Without any, such an account has no permissions until it is granted a role."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{
		SessionTTL: 12 * time.Hour, LoginsWaiting: 32, MaxPolicyAge: time.Hour, RegisteredRoles: []string{},
		TokenTTL: 2 * time.Hour, RefreshTTL: 30 * 24 * time.Hour, ProofWindow: 10 * time.Minute, SigningKeyLife: 90 * 24 * time.Hour,
	}
}

// Validate returns an error for each invalid setting, with a field path relative to the section.
func (c Config) Validate() []error {
	var bad errs.Limits
	bad.Time("session_ttl", c.SessionTTL, time.Minute, 365*24*time.Hour)
	bad.Number("logins_waiting", int64(c.LoginsWaiting), 1, 10_000, "")
	bad.Time("max_policy_age", c.MaxPolicyAge, 0, 365*24*time.Hour)
	bad.Time("token_ttl", c.TokenTTL, time.Minute, accesstable.LongestToken)
	bad.Time("refresh_ttl", c.RefreshTTL, c.TokenTTL, 365*24*time.Hour)
	bad.Time("proof_window", c.ProofWindow, time.Second, time.Hour)
	bad.Time("signing_key_life", c.SigningKeyLife, 2*keyActivationDelay, 10*365*24*time.Hour)
	bad.Want(c.SelfRegistration || len(c.RegisteredRoles) == 0, "registered_roles", c.RegisteredRoles,
		"no roles unless auth.self_registration is enabled")
	return bad
}

// Register declares the tables and commands.
func Register(reg *state.Registry) {
	accesstable.Register(reg)
	reg.AfterHandover(accesstable.KindSessionAdd) // a session is valid without its row
}

// IsCommand reports whether a command belongs to this service.
func IsCommand(kind command.Kind) bool { return kind>>8 == accesstable.KindEnable>>8 }

// AreasReshaped is called by the appliers that create, move or delete an area. That can change inherited
// permissions, so writes in flight must be authorized again.
func AreasReshaped(tx *state.Tx) error { return accesstable.RaiseRevision(tx) }

// Service provides authentication and authorization on one node. It is safe for concurrent use.
type Service struct {
	cfg       Config
	clock     clock.Clock
	log       *slog.Logger
	store     *store
	auditor   *auditor
	onEnabled func()         // see OnEnabled
	isSecure  func() bool    // see UseSecurity
	peers     rabbitmq.Peers // see UsePeers

	// Keys.
	clusterKeys *clusterKeys
	sessionKey  *sessionKey
	signingKeys *signingKeys

	// Who a caller is.
	passwords     *credentials.Passwords
	authenticator *authenticator

	// What a caller may do.
	policyAge    *policyAge
	authorizer   *authorizer
	streams      *streamSet
	ownerChanges ownerChanges

	// New credentials.
	sessions     *sessionIssuer
	sso          *singleSignOn
	accessTokens *accessTokenIssuer
	recovery     *recoveryVoter // nil without UseFolder
}

// Areas is a snapshot of this node's area tree.
type Areas = policy.Areas

// New returns a service without state, because listeners need their authorizer before the replica exists.
// Attach supplies the replica.
func New(cfg Config, c clock.Clock, log *slog.Logger) *Service {
	s := &Service{
		cfg:       cfg,
		clock:     c,
		log:       cmp.Or(log, slog.New(slog.DiscardHandler)),
		store:     &store{},
		auditor:   &auditor{},
		onEnabled: func() {},
		isSecure:  func() bool { return false },
	}

	s.clusterKeys = &clusterKeys{}
	s.sessionKey = &sessionKey{store: s.store, clusterKeys: s.clusterKeys, fallback: newSecret()}
	s.signingKeys = &signingKeys{
		store:       s.store,
		clusterKeys: s.clusterKeys,
		clock:       s.clock,
		log:         s.log,
		lifetime:    cfg.SigningKeyLife,
	}

	s.passwords = credentials.NewPasswords(cfg.LoginsWaiting)
	s.authenticator = &authenticator{
		store:       s.store,
		clusterKeys: s.clusterKeys,
		sessionKey:  s.sessionKey,
		passwords:   s.passwords,
		recent:      newRecentLogins(),
		auditor:     s.auditor,
		clock:       s.clock,
		log:         s.log,
		failureLog:  rate.Sometimes{First: 100, Interval: time.Second},
	}

	s.policyAge = &policyAge{
		store:    s.store,
		clock:    s.clock,
		limit:    cfg.MaxPolicyAge,
		isBehind: func() bool { return false },
	}
	s.authorizer = &authorizer{
		sessionKey:      s.sessionKey,
		policyAge:       s.policyAge,
		clock:           s.clock,
		required:        cfg.Required,
		resourceMappers: map[string]func(auth.Resource) auth.Resource{},
	}
	s.streams = &streamSet{
		store:      s.store,
		authorizer: s.authorizer,
		clock:      s.clock,
		open:       map[caller]*callerStreams{},
	}

	s.sessions = &sessionIssuer{
		store:      s.store,
		sessionKey: s.sessionKey,
		clock:      s.clock,
		log:        s.log,
		ttl:        cfg.SessionTTL,
		unlisted:   make(chan login, maxUnlisted),
	}
	s.sso = &singleSignOn{
		auditor:    s.auditor,
		store:      s.store,
		sessionKey: s.sessionKey,
		sessions:   s.sessions,
		clock:      s.clock,
		log:        s.log,
	}
	s.accessTokens = &accessTokenIssuer{
		store:         s.store,
		authenticator: s.authenticator,
		authorizer:    s.authorizer,
		signingKeys:   s.signingKeys,
		sessionKey:    s.sessionKey,
		clock:         s.clock,
		tokenTTL:      cfg.TokenTTL,
		refreshTTL:    cfg.RefreshTTL,
		proofWindow:   cfg.ProofWindow,
	}
	return s
}

// UseKeys sets the cluster keys. Like all Use methods, it takes no lock, so it must be called before Run.
func (s *Service) UseKeys(keys Sealer) { s.clusterKeys.keyring = keys }

// UsePeers lets a migration ask the other nodes whether a RabbitMQ user's new hash is of the same password.
func (s *Service) UsePeers(peers rabbitmq.Peers) { s.peers = peers }

// UseAreas makes rules that name an area apply to its descendants. current returns the area tree and must be cheap.
func (s *Service) UseAreas(current func() Areas) { s.authorizer.areas = current }

// UseLag makes auth.max_policy_age also run while isBehind reports that the log reaches this node too late.
func (s *Service) UseLag(isBehind func() bool) { s.policyAge.isBehind = isBehind }

// UseOwner authorizes resources that are addressed by ID as their parent resource, such as a run as its
// job, regardless of the area that the caller names. resolve returns false for an ID that this node does
// not know.
func (s *Service) UseOwner(service, kind string, resolve func(name string) (auth.Resource, bool)) {
	s.authorizer.parentResolvers = append(s.authorizer.parentResolvers, parentResolver{service, kind, resolve})
}

// Hosts authorizes callers that authenticated with a host key. They are not users and have no roles.
type Hosts interface {
	IsHost(p auth.Principal) bool
	AllowHost(p auth.Principal, a auth.Action, r auth.Resource) error
}

// HasUser reports whether this node knows a user.
func (s *Service) HasUser(name string) bool {
	_, ok := s.store.directory().User(name)
	return ok
}

// UseHosts sets the authorizer for hosts.
func (s *Service) UseHosts(h Hosts) { s.authorizer.hosts = h }

// UsePeople sets the identity provider for single sign-on.
func (s *Service) UsePeople(p People) {
	provider, ok := p.(IdentityProvider)
	if !ok && p != nil {
		provider = plainPeople{p}
	}
	s.sso.provider = provider
}

// OnEnabled registers f to be called, possibly several times, after authentication is enabled.
// Connections opened earlier were never authenticated and must reconnect. Call it before Attach.
func (s *Service) OnEnabled(f func()) { s.onEnabled = f }

// Attach connects the service to the replicated state.
func (s *Service) Attach(r replica.Replica) {
	s.policyAge.reset()
	s.store.attach(r)
}

// Passwords returns the password hasher, which the etcd listener shares.
func (s *Service) Passwords() *credentials.Passwords { return s.passwords }

// Operations returns the service's operations, bound to their handlers.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{
		api.GetSelf.Do(s.self),
		api.LogIn.Do(s.LogIn),
		api.ChangePassword.Do(s.changePassword),
		api.Can.Do(s.canFromCaller),

		api.LogOut.Do(s.logOut),
		api.ListSessions.Do(s.listSessions),
		api.EndSession.Do(s.endSession),
		api.EndSessions.Do(s.endSessions),

		api.Enable.Do(s.enable),
		api.Disable.Do(s.disable),

		api.ListUsers.Do(s.listUsers),
		api.SetUser.Do(s.setUser),
		api.DeleteUser.Do(s.deleteUser),
		api.ListGroups.Do(s.listGroups),
		api.SetGroup.Do(s.setGroup),
		api.DeleteGroup.Do(s.deleteGroup),
		api.ListRoles.Do(s.listRoles),
		api.SetRole.Do(s.setRole),
		api.DeleteRole.Do(s.deleteRole),

		api.ListTokens.Do(s.listTokens),
		api.CreateToken.Do(s.createToken),
		api.DeleteToken.Do(s.deleteToken),
		api.RevokeToken.Do(s.revokeToken),
		api.ExplainRules.Do(s.explainRules),

		api.ListAccounts.Do(s.listAccounts),
		api.SetAccount.Do(s.setAccount),
		api.DeleteAccount.Do(s.deleteAccount),
		api.RegisterAccount.Do(s.registerAccount),
		api.CreateKey.Do(s.createKey),
		api.DeleteKey.Do(s.deleteKey),
		api.Import.Do(s.importAccounts),
		api.ListDigests.Do(s.listDigests),

		api.GetAccessToken.Do(s.accessTokens.issue),
		api.GetPublicKeys.Do(s.getPublicKeys),
		api.RotateSigningKey.Do(s.rotateSigningKey),

		api.BeginOIDC.Do(s.sso.beginOIDC),
		api.FinishOIDC.Do(s.sso.finishOIDC),
		api.BeginDevice.Do(s.sso.beginDevice),
		api.FinishDevice.Do(s.sso.finishDevice),
	}
}

func newSecret() []byte {
	secret := make([]byte, sessionKeyBytes)
	_, _ = rand.Read(secret) // never fails (crypto/rand)
	return secret
}
